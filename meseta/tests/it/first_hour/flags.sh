meseta local start
meseta submit --name=db --instances=1 --image=postgres:15 --mem=512MB --env=POSTGRES_PASSWORD=secret --wait
meseta submit --name=web --instances=2 --image=notes:1 --env=PGPASSWORD=secret --publish=8080:8000 --wait
responds 'version 1: milk' milk

meseta submit --name=db --image=postgres:15.1 --wait 2>&1 | has postgres:15.1
meseta submit --name=web --image=notes:2 --wait
responds 'version 2: milk'
meseta exec db -- sh -c 'echo $PG_VERSION' | has 15.1
meseta run --image=postgres:15 --env=PGPASSWORD=secret -- psql -h db -U postgres -c 'create database shop template postgres'
meseta exec db -- pg_dump -U postgres shop | has milk
refused 'would hide data' meseta submit --name=db --volume=pgdata:/var/lib/postgresql/data
meseta job file db | has image.db
meseta job plan --name=db --instances=1 --image=postgres:15.1 --replace | lacks volumes

# The job does not name this VOLUME of the image. Each instance has its own files there.
meseta exec web.0 -- busybox touch /uploads/photo
meseta restart web --wait
meseta exec web.0 -- busybox test -e /uploads/photo
meseta exec web.1 -- busybox test ! -e /uploads/photo

meseta local stop
meseta local start
responds 'version 2: milk'

meseta stop db --wait
meseta job rm db --wait
VOLUME_ID=$(meseta volume list | grep -o '^image.db[^ ]*')
meseta volume rm $VOLUME_ID
eventually 'meseta volume list | lacks image.db'

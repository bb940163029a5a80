echo 'server { listen 80; location / { proxy_pass http://api:8000; } }' >site.conf
cat >compose.yaml <<'END'
services:
  web:
    image: nginx
    ports: ["8080:80"]
    volumes: ["./site.conf:/etc/nginx/conf.d/default.conf:ro"]
    depends_on: [api]
  api:
    image: notes:1
    restart: always
    environment: { PGPASSWORD: secret }
  db:
    image: postgres:15
    environment: { POSTGRES_PASSWORD: secret }
    volumes: ["pgdata:/var/lib/postgresql/data"]
  shell:
    image: busybox
    profiles: [debug]
volumes:
  pgdata:
END
meseta local start
meseta job convert compose.yaml --profile=debug | has jobs.shell
meseta up --dry_run 2>&1 | has project/db
refused project/db meseta status project/db
meseta up
responds 'version 1: milk' milk
meanwhile 'has "GET /?milk" <~/output && has "ready to accept" <~/output' meseta logs -f web db

# The file does not name this VOLUME of the image.
meseta exec api -- busybox touch /uploads/photo
meseta task kill api
meseta wait api
eventually 'meseta exec api -- busybox test -e /uploads/photo'

sed -i 's/notes:1/notes:2/; s/postgres:15/postgres:15.1/' compose.yaml
meseta up
responds 'version 2: milk'
meseta exec db -- sh -c 'echo $PG_VERSION' | has 15.1

sed -i '/"pgdata:/d' compose.yaml
refused pgdata meseta up
responds 'version 2: milk'

meseta down
eventually '! curl -s --max-time 20 localhost:8080'

cat >shop.toml <<'END'
variables.tag = "none"
[jobs.api]
image = "busybox"
command = "echo release ${var.tag}; exec sleep 600"
volumes = [{ path = "/data", name = "uploads" }]
END
meseta up shop.toml --name=staging --var=tag=1.4
eventually 'meseta logs staging/api | has "release 1.4"'
meseta volume list | has uploads
meseta down staging --volumes
eventually 'meseta volume list | lacks uploads'

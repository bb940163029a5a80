# Deploys a project with each kind of mount and a built image without a shell. Runs in the sandbox of the manual.
set -eux
mount -t tmpfs -o mode=755 run /run
export PATH=$PATH:/usr/sbin:/sbin CONTAINERS_STORAGE_CONF=/tmp/storage.conf BUILDAH_ISOLATION=chroot KEY=secret
printf '[storage]\ndriver = "vfs"\nrunroot = "/run/buildah"\ngraphroot = "/tmp/buildah"\n' >"$CONTAINERS_STORAGE_CONF"
meseta local start

mkdir -p shop/web shop/conf shop/data/seeded
cd shop
cp "$(command -v busybox)" web/
echo one | tee web/built conf/file data/seeded/file
printf 'FROM scratch\nCOPY busybox /\nCOPY built /www/\nVOLUME /state\nENTRYPOINT ["/busybox"]\nCMD ["false"]\n' >web/Dockerfile
cat >compose.yaml <<'END'
services:
  init:
    image: busybox
    command: sh -c 'echo run >>/data/runs; echo host >/host/file'
    volumes: [./data/new:/data, /tmp/on-agent:/host, /anonymous]
  web:
    build: web
    container_name: shop_web
    command: httpd -f -p 80 -h /www
    ports: ["127.0.0.1:8088:80"]
    volumes: ["./conf:/www/conf:ro", "./data/new:/www/new:ro", ./data/seeded:/www/seeded, "/tmp/on-agent:/www/host:ro"]
    secrets: [{ source: key, target: /www/key }]
    healthcheck: { test: [CMD, /busybox, wget, -qO-, "http://web/built"], interval: 1h }
    depends_on: { init: { condition: service_completed_successfully } }
  client:
    image: busybox
    command: busybox wget -qO- http://shop_web/key
    volumes: [.:/app, /app/node_modules]
    depends_on: { web: { condition: service_healthy } }
secrets:
  key: { environment: KEY }
END
pages() {
    curl -fsS --retry 9 --retry-all-errors 'http://127.0.0.1:8088/{built,conf/file,seeded/file,new/runs,host/file,key}' | xargs
}

meseta job plan
meseta up --wait_timeout=2m
test "$(pages)" = 'one one one run host secret'
meseta job plan | grep 'shop/web.* is unchanged'
meseta up | grep 'shop/web.* is unchanged'
meseta logs shop/client | grep secret

# The volume of the image outlives a task, and no update drops a volume by mistake.
meseta exec web -- /busybox touch /state/row
meseta restart web --wait
meseta exec web -- /busybox test -e /state/row
sed 's#\./data/seeded:#./other:#' compose.yaml >mistake.yaml
(! meseta up mistake.yaml 2>&1) | grep -e --detach_volume=

# A mounted project and a mounted file retain what their containers write, and follow the user's edits.
mkdir ../code
cd ../code
echo one | tee main deleted notes settings
cat >compose.yaml <<'END'
services:
  reader: { image: busybox, command: sleep 600, init: true, user: "7", volumes: [".:/app:ro", "./settings:/settings:ro"] }
  app:
    image: busybox
    command: sleep 600
    init: true
    user: "1000"
    volumes: [".:/app", "./settings:/etc/settings"]
    depends_on: [reader]
  old: { image: busybox, command: sleep 600, init: true, profiles: [old], volumes: [".:/app"] }
END
files() {
    meseta exec code/app -- sh -c 'busybox cat /app/main /app/notes /app/row /etc/settings' | xargs
}
meseta up --profile=old --wait_timeout=2m
echo two | tee main settings
rm deleted
meseta exec code/app -- sh -c 'echo row >/app/row; echo own >/app/notes'
meseta up --wait_timeout=2m
meseta restart code/old --wait
test "$(files)" = 'two own row two'
meseta exec code/app -- sh -c 'test ! -e /app/deleted && echo own >/etc/settings'
meseta restart code/app --wait
test "$(files)" = 'two own row own'

# A conflict fails each 'meseta up' until it is resolved, and holds back nothing else.
echo three | tee main notes
for attempt in first second; do
    if meseta up --wait_timeout=2m 2>../$attempt; then exit 1; fi
    grep 'lacks your edit of "notes"' ../$attempt
done
test "$(files)" = 'three own row own'
echo notes >.mesetaignore
meseta up --wait_timeout=2m
test "$(files)" = 'three own row own'

# A rollback brings back the earlier code once no other service has the later code.
echo four >main
meseta up --wait_timeout=2m
meseta rollback code/app --wait
test "$(files)" = 'four own row own'
meseta rollback code/reader --wait
test "$(files)" = 'three own row own'
meseta down code
cd ../shop

echo two | tee web/built conf/file data/seeded/file
meseta down
meseta up --wait_timeout=2m
test "$(pages)" = 'two two two run run host secret'
meseta down
meseta local stop

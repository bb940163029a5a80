(cd /tmp/images && /tmp/sandbox/images.sh checked-by-shell checked-by-program)
# shows TEXT COMMAND...: waits until the command prints the text.
shows() {
    local text=$1
    shift
    until [[ $("$@" 2>&1) == *"$text"* ]]; do
        ((SECONDS < 120)) || { "$@"; return 1; }
        sleep 0.1
    done
}
cat >compose.yaml <<'END'
name: shop
x-server: &server
  command: sleep 600
  init: true
  environment: { MARK: /ready }
  healthcheck: { start_interval: 200ms }
services:
  db: { <<: *server, image: checked-by-shell }
  cache: { <<: *server, image: checked-by-program }
  unawaited: { <<: *server, image: checked-by-program }
  routed: { <<: *server, image: busybox, x-meseta: { routes: { 80: shop.localhost } } }
  web:
    image: busybox
    command: sh -c 'echo web runs; sleep 600'
    depends_on: { db: { condition: service_healthy }, cache: { condition: service_healthy } }
END
meseta up --no-wait
for service in cache db; do
    shows "can't open '/ready'" meseta logs "shop/$service"
    shows "waits for the dependency 'ok:shop/$service'" meseta status shop/web
    meseta exec "shop/$service" -- sh -c 'echo >/ready'
done
shows 'web runs' meseta logs shop/web

# A check also runs if nobody waits for it. Without a check, a service is ready at once, or when its routed port opens.
shows "can't open '/ready'" meseta logs shop/unawaited
shows 'version 1 is ready' meseta status shop/web
shows 'has not passed its readiness check' meseta status shop/routed
meseta exec shop/routed -- busybox httpd -f -p 80 >/dev/null 2>&1 &
shows 'version 1 is ready' meseta status shop/routed

sed -i s/checked-by-shell/busybox/ compose.yaml
meseta up --no-wait
shows 'the image has no HEALTHCHECK' meseta status shop/db

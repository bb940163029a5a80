name: shop

services:
  db:
    image: postgres:15
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
    secrets: [db_password]
    volumes:
      - data:/var/lib/postgresql/data
    healthcheck:
      test: pg_isready --host=127.0.0.1
      interval: 2s
    restart: always

  api:
    build: app
    command: api
    environment:
      GREETING: ${GREETING:-Welcome}
    secrets: [db_password, receipt_key]
    depends_on:
      db: { condition: service_healthy }
    restart: always
    deploy:
      replicas: 3
    x-meseta:
      routes: { 8000: shop.localhost }
      readiness: { http: / }
      before_update: { command: [python3, /shop.py, migrate] }

  worker:
    build: app
    command: work
    secrets: [db_password]
    depends_on:
      api: { condition: service_healthy }
    restart: always

  report:
    build: app
    command: report
    secrets: [db_password]
    x-meseta:
      schedule: { cron: "0 3 * * *" }

volumes:
  data:

secrets:
  db_password: { file: db_password.txt }
  receipt_key: { file: receipt_key.txt }

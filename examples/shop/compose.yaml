# netctl stack deploy shop

x-database-client: &database-client
  image: ${POSTGRES_IMAGE}
  user: postgres
  environment: {PGHOST: db, PGUSER: postgres}
  secrets: [db_password]

services:
  db:
    image: ${POSTGRES_IMAGE}
    restart: always
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
    secrets: [db_password]
    volumes:
      - data:/var/lib/postgresql/data
    healthcheck:
      test: [CMD, pg_isready, --host, 127.0.0.1, --username, postgres]
      start_period: 1m
      start_interval: 500ms

  # A job, because `app` waits for its completion. It runs before each release of `app`.
  migrate:
    <<: *database-client
    command: [sh, -c, 'PGPASSWORD=$$(cat /run/secrets/db_password) psql -v ON_ERROR_STOP=1 -1 -f /schema.sql']
    restart: "no"
    volumes:
      - ./schema.sql:/schema.sql:ro
    depends_on:
      db: {condition: service_healthy}

  # The image of PostgreSQL has Perl and psql, which is all that this application needs.
  app:
    <<: *database-client
    command: [perl, /app.pl]
    restart: always
    volumes:
      - ./app.pl:/app.pl:ro
    healthcheck:
      test: [CMD, perl, -MIO::Socket::INET, -e, 'exit !IO::Socket::INET->new("127.0.0.1:8080")']
      start_period: 1m
      start_interval: 500ms
    deploy:
      replicas: 2
      update_config: {order: start-first}
    depends_on:
      migrate: {condition: service_completed_successfully}

  web:
    image: ${NGINX_IMAGE}
    restart: always
    ports:
      - ${SHOP_PORT}:80
    configs:
      - {source: site, target: /etc/nginx/conf.d/default.conf}
    depends_on:
      app: {condition: service_healthy}

configs:
  site: {file: ./nginx.conf}

secrets:
  # PostgreSQL takes its password from this file when it creates the database, and only then.
  db_password: {file: ./db_password.txt}

volumes:
  data:

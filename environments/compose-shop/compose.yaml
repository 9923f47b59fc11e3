services:
  balancer:
    image: nginx:1.30
    ports:
      - 127.0.0.1:8080:80
    volumes:
      - ./nginx.conf:/etc/nginx/nginx.conf:ro
    depends_on: [app]

  app:
    build: app
    deploy:
      replicas: 2
    environment:
      DATABASE_URL: postgresql://postgres@db/postgres
      REDIS_HOST: cache
    depends_on:
      db:
        condition: service_healthy
      cache:
        condition: service_started

  cache:
    image: redis:7
    command: [redis-server, --protected-mode, "no", --save, ""]

  db:
    image: postgres:17
    environment:
      POSTGRES_HOST_AUTH_METHOD: trust
    volumes:
      - data:/var/lib/postgresql/data
    healthcheck:
      test: [CMD, pg_isready, --host, 127.0.0.1, --username, postgres]
      interval: 1s
      retries: 60

volumes:
  data:

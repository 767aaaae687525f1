production:
  adapter: postgresql
  host: db
  database: postgres
  username: postgres
  password: <%= ENV["POSTGRES_PASSWORD"] %>

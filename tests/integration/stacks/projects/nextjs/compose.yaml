services:
  web:
    build: .
    x-holdfast:
      hosts: [nextjs.example.com]

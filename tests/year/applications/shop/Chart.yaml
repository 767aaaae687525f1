apiVersion: v2
name: shop
description: nginx in front of a program that writes each row to PostgreSQL and Redis.
version: 1.0.0

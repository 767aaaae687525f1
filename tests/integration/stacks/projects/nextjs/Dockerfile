FROM node:slim
WORKDIR /app
ENV NEXT_TELEMETRY_DISABLED=1 NODE_ENV=production
COPY package.json .
RUN npm install --no-audit --no-fund && rm -r /root/.npm
COPY app app
RUN npx next build
EXPOSE 3000
CMD ["node_modules/.bin/next", "start"]
COPY release.txt public/

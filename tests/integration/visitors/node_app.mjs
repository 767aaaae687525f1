// The application that Node runs. It prints a line when a request begins, and when it is over.
import { Buffer } from "node:buffer";
import { createHash } from "node:crypto";
import { createServer } from "node:http";
import { argv, stdout } from "node:process";

const held = new Set();

function hold(response, type, text) {
  response.writeHead(200, { "content-type": type }).write(text);
  held.add(response);
}

// By the first segment of the path.
const actions = {
  page: (response) => response.writeHead(200, { "content-type": "text/html" }).end("<p>Shop"),
  // The connection is closed once it has been idle for a moment, although keep-alive was announced.
  brief: (response, socket) => response.end("ok", () => socket.setTimeout(2)),
  dies: (response, socket) => socket.destroy(),
  "dies-after-hints": (response, socket) =>
    response.writeEarlyHints({ link: "</page>; rel=preload; as=style" }, () => socket.destroy()),
  hints: (response, socket) => {
    socket.cork();
    response.writeEarlyHints({ link: "</page>; rel=preload; as=style" });
    response.end("x".repeat(50000));
  },
  waits: () => {},
  events: (response) => hold(response, "text/event-stream", "data: first\n\n"),
  download: (response) => hold(response, "text/plain", "row\n".repeat(20000)),
  "sized-download": (response) => actions.download(response.setHeader("content-length", 90000)),
  publish: (response) => {
    held.forEach((stream) => stream.write("data: second\n\n"));
    response.end();
  },
  cut: (response) => {
    held.forEach((stream) => stream.socket.destroy());
    response.end();
  },
};

// Only the gateway is to reject large headers.
const server = createServer({ maxHeaderSize: 1 << 20 }, (request, response) => {
  stdout.write(`began ${request.url}\n`);
  response.on("close", () => {
    held.delete(response);
    stdout.write(`ended ${request.url}\n`);
  });
  const action = actions[request.url.split("/")[1]] ?? actions.page;
  request.resume().on("end", () => action(response, request.socket));
});

// A WebSocket that echoes frames of less than 126 bytes.
server.on("upgrade", (request, socket) => {
  stdout.write(`began ${request.url}\n`);
  const key = `${request.headers["sec-websocket-key"]}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`;
  socket.write(
    "HTTP/1.1 101 Switching Protocols\r\nconnection: upgrade\r\nupgrade: websocket\r\n" +
      `sec-websocket-accept: ${createHash("sha1").update(key).digest("base64")}\r\n\r\n`,
  );
  socket.on("data", (frame) => {
    const payload = frame.subarray(6).map((byte, index) => byte ^ frame[2 + (index % 4)]);
    socket.write(Buffer.from([frame[0], payload.length, ...payload]));
  });
  socket.on("end", () => socket.end()).on("error", () => {});
  socket.on("close", () => stdout.write(`ended ${request.url}\n`));
});

server.listen({ fd: Number(argv[2]) });

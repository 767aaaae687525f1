// A shell in a container, over Kubernetes' WebSocket protocol for exec. The first byte of each
// message names its channel.
import { restPath } from "../client/discovery.js";
import { base64url } from "../client/login.js";
import { token } from "../client/session.js";

const [STDIN, STATUS, RESIZE] = [0, 3, 4];
const MESSAGE_BYTES_MAX = 32 << 10;
/** The first of these commands that the image has is run. */
const SHELLS = [
  ["sh", "-c", "export TERM=xterm-256color; command -v bash >/dev/null && exec bash; exec sh"],
  ["bash"],
];
const NOT_FOUND = /executable file .*not found/;
const encoder = new TextEncoder();

/**
 * How a shell ended. `detail` is the exit status, or the control node's message.
 * @typedef {{reason: "exited" | "noShell" | "failed" | "lost", detail?: string}} ShellEnd
 */

/**
 * With `attaches`, the shell is the container's own process, instead of a new one.
 * @typedef {{container: string, attaches?: boolean}} ShellPlace
 */

/**
 * @param {Target} pod
 * @param {ShellPlace} place
 * @param {{onOpen: () => void, onOutput: (bytes: Uint8Array) => void,
 *   onEnd: (end: ShellEnd) => void}} listener `onOpen` is called for each shell that is tried.
 */
export function openShell(pod, { container, attaches }, listener) {
  /** @type {WebSocket} */
  let socket;

  /** @param {string[][]} commands */
  function connect([command, ...others]) {
    const query = new URLSearchParams({ container, stdin: "true", stdout: "true", tty: "true" });
    for (const word of command) query.append("command", word);
    socket = new WebSocket(
      `${location.origin.replace("http", "ws")}${restPath(pod)}/${attaches ? "attach" : "exec"}?${query}`,
      [
        "v5.channel.k8s.io",
        `base64url.bearer.authorization.k8s.io.${base64url(encoder.encode(token.peek()))}`,
      ],
    );
    socket.binaryType = "arraybuffer";
    // A browser does not reveal why a handshake was refused.
    const detail = "the control node refused the connection, or cannot be reached";
    socket.onclose = () => listener.onEnd({ reason: "failed", detail });
    socket.onopen = () => {
      socket.onclose = () => listener.onEnd({ reason: "lost" });
      listener.onOpen();
    };
    socket.onmessage = ({ data }) => {
      const message = new Uint8Array(data);
      if (message.length < 2) return;
      if (message[0] !== STATUS) return listener.onOutput(message.subarray(1));
      const end = endOf(JSON.parse(new TextDecoder().decode(message.subarray(1))));
      close();
      if (end.reason === "noShell" && others.length) connect(others);
      else listener.onEnd(end);
    };
  }

  function close() {
    const closing = socket;
    closing.onmessage = closing.onclose = null;
    if (closing.readyState === WebSocket.CONNECTING) closing.onopen = () => closing.close();
    else closing.close();
  }

  /** @param {number} channel @param {string} text */
  function send(channel, text) {
    if (socket.readyState !== WebSocket.OPEN) return;
    const bytes = encoder.encode(text);
    for (let start = 0; start < bytes.length; start += MESSAGE_BYTES_MAX)
      socket.send(Uint8Array.of(channel, ...bytes.subarray(start, start + MESSAGE_BYTES_MAX)));
  }

  connect(attaches ? [[]] : SHELLS);
  return {
    close,
    /** @param {string} text */
    type: (text) => send(STDIN, text),
    /** @param {{cols: number, rows: number}} size */
    resize: ({ cols, rows }) => send(RESIZE, JSON.stringify({ Width: cols, Height: rows })),
  };
}

/** @param {any} status A Kubernetes Status. @returns {ShellEnd} */
function endOf({ status, reason, message, details }) {
  if (status === "Success") return { reason: "exited", detail: "0" };
  if (reason === "NonZeroExitCode") return { reason: "exited", detail: details.causes[0].message };
  return { reason: NOT_FOUND.test(message) ? "noShell" : "failed", detail: message };
}

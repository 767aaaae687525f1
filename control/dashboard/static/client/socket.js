// The WebSocket that carries everything live. It is open while there is a token. After a lost
// connection it reconnects with backoff, and sends the open subscriptions again.
import { batch, computed, effect, signal } from "../vendor/core.js";
import { ApiError } from "./rest.js";
import { endSession, token } from "./session.js";

const UNAUTHENTICATED = 4401;
const BACKOFF_MS_MIN = 250;
const BACKOFF_MS_MAX = 5_000;
const RETRY_MS = 1_500;
/** The server pings every 15 s, so a connection that is silent for this long is dead. */
const SILENCE_MS_MAX = 40_000;

/** Who the user is, or null before the first connection. */
export const hello = signal(/** @type {Hello | null} */ (null));
/** It changes whenever the user's permissions do. */
export const rightsVersion = computed(() => hello.value?.rights ?? "");
/** Whether the last connection failed or was lost, and no new one is open yet. */
export const reconnecting = signal(false);
/** Whether a subscription waits to be retried, as it does while the cluster has no leader. */
export const waiting = signal(false);

/**
 * @typedef {object} Listener
 * @property {(data: any) => void} onData
 * @property {(error: Failure) => void} onError The subscription has ended, unless the code is 503
 *   or 504. It is then retried.
 * @property {() => void} [onDone] The subscription has ended.
 * @property {() => void} [onStart] The message was sent, so the replies start from the beginning.
 * @property {boolean} [once] The message has effects: fail instead of sending it a second time.
 */

/** @type {Map<number, {message: object, listener: Listener}>} */
const subscriptions = new Map();
/** @type {WebSocket | null} The connection, after its hello. */
let connection = null;
let lastId = 0;
/** @type {Set<number>} The subscriptions whose last reply was an error that is retried. */
const retried = new Set();

// Closing the page cancels a request that has not ended, such as a removal, wherever it is.
addEventListener("beforeunload", (event) => {
  if ([...subscriptions.values()].some(({ listener }) => listener.once)) event.preventDefault();
});

/** Return whether a subscription is retried after an error. @param {Failure} error */
export const isTemporary = ({ code }) => code === 503 || code === 504;

/** @param {number} id @param {boolean} isRetried */
function setRetried(id, isRetried) {
  retried[isRetried ? "add" : "delete"](id);
  waiting.value = retried.size > 0;
}

/**
 * Send a message such as `{table: {...}}`, and pass its replies to a listener.
 * @param {object} message
 * @param {Listener} listener
 */
export function subscribe(message, listener) {
  const id = ++lastId;
  const subscription = { message, listener };
  subscriptions.set(id, subscription);
  start(id);
  return {
    /** Change the query of a table. @param {object} newMessage */
    update(newMessage) {
      subscription.message = newMessage;
      subscriptions.set(id, subscription);
      start(id);
    },
    cancel() {
      setRetried(id, false);
      if (subscriptions.delete(id)) connection?.send(JSON.stringify({ id, cancel: true }));
    },
  };
}

/**
 * Send a message at most once, and return its last reply when it is done. Throws an ApiError.
 * @param {object} message
 * @param {(data: any) => void} [onData] Receives each reply.
 * @returns {Promise<any>}
 */
export function request(message, onData) {
  return new Promise((resolve, reject) => {
    if (!connection) return reject(disconnected("There is no connection to the control node."));
    /** @type {unknown} */
    let last;
    subscribe(message, {
      once: true,
      onData(data) {
        last = data;
        onData?.(data);
      },
      onDone: () => resolve(last),
      onError: (error) => reject(new ApiError(error)),
    });
  });
}

/** @param {string} message */
function disconnected(message) {
  return new ApiError({ code: 0, reason: "Unreachable", message });
}

/** @param {number} id */
function start(id) {
  const subscription = subscriptions.get(id);
  if (!connection || !subscription) return;
  connection.send(JSON.stringify({ id, ...subscription.message }));
  subscription.listener.onStart?.();
}

/** @param {{id: number, data?: unknown, done?: boolean, error?: Failure}} reply */
function dispatch({ id, data, done, error }) {
  const listener = subscriptions.get(id)?.listener;
  if (!listener) return;
  setRetried(id, Boolean(error && !listener.once && isTemporary(error)));
  if (error && retried.has(id)) {
    const failed = connection;
    setTimeout(() => connection === failed && start(id), RETRY_MS);
    listener.onError(error);
  } else if (error) {
    subscriptions.delete(id);
    listener.onError(error);
  } else if (done) {
    subscriptions.delete(id);
    listener.onDone?.();
  } else {
    listener.onData(data);
  }
}

function failRequests() {
  for (const [id, { listener }] of subscriptions) {
    if (!listener.once) continue;
    subscriptions.delete(id);
    listener.onError(disconnected("The connection was lost, so the result is unknown."));
  }
}

/**
 * Keep a connection open, and return a function that closes it for good.
 * @param {string} bearer
 */
function stayConnected(bearer) {
  let backoffMs = BACKOFF_MS_MIN;
  let timer = 0;
  /** @type {WebSocket} */
  let socket;

  function close() {
    clearTimeout(timer);
    socket.onopen = socket.onmessage = socket.onclose = null;
    socket.close();
    connection = null;
    failRequests();
  }

  function reconnect() {
    close();
    reconnecting.value = true;
    timer = setTimeout(open, backoffMs * (0.5 + Math.random()));
    backoffMs = Math.min(backoffMs * 2, BACKOFF_MS_MAX);
  }

  function open() {
    socket = new WebSocket(`${location.origin.replace("http", "ws")}/dashboard/api/socket`);
    timer = setTimeout(reconnect, SILENCE_MS_MAX);
    socket.onopen = () => socket.send(JSON.stringify({ token: bearer }));
    socket.onclose = ({ code }) => (code === UNAUTHENTICATED ? endSession() : reconnect());
    socket.onmessage = ({ data }) => {
      clearTimeout(timer);
      timer = setTimeout(reconnect, SILENCE_MS_MAX);
      const reply = JSON.parse(data);
      if (reply.changed) return void (hello.value = reply.changed);
      if (!reply.hello) return dispatch(reply);
      connection = socket;
      backoffMs = BACKOFF_MS_MIN;
      for (const id of subscriptions.keys()) start(id);
      batch(() => {
        hello.value = reply.hello;
        reconnecting.value = false;
      });
    };
  }

  open();
  return close;
}

effect(() => {
  hello.value = null;
  reconnecting.value = false;
  return token.value ? stayConnected(token.value) : undefined;
});

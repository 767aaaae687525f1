// Hooks that load data for a component, and stop when the component goes away.
import { useEffect, useRef, useState } from "../vendor/core.js";
import { isTemporary, rightsVersion, subscribe } from "./socket.js";

const LISTING_REFRESH_MS = 5_000;

/**
 * Both fields are absent while the first reply is awaited.
 * @template T
 * @typedef {{data?: T, error?: Failure}} Loaded
 */

/**
 * Hold the result for one key. A result for another key is never returned.
 * @param {string} key
 * @returns {[Loaded<any>, (result: Loaded<any>) => void]}
 */
function useResult(key) {
  const [state, setState] = useState({ key, result: {} });
  return [state.key === key ? state.result : {}, (result) => setState({ key, result })];
}

/**
 * Return a number that grows when the user's permissions change while a request stands refused.
 * @param {Failure} [error] That of the request.
 */
export function useAttempt(error) {
  const version = rightsVersion.value;
  const last = useRef({ version, attempt: 0 });
  if (last.current.version !== version)
    last.current = { version, attempt: last.current.attempt + Number(error?.code === 403) };
  return last.current.attempt;
}

/**
 * Return the latest reply to a message on the socket.
 * @param {object | null} message Null sends nothing.
 * @param {object} [options]
 * @param {string} [options.identity] While this stays the same, the last reply remains until a
 *   changed message is answered, so that a list does not flicker as the user types or scrolls.
 * @param {number} [options.refreshMs] Repeats a call this long after it has ended.
 * @returns {Loaded<any>}
 */
export function useLive(message, { identity, refreshMs } = {}) {
  const text = JSON.stringify(message);
  const key = identity ?? text;
  const [result, setResult] = useResult(key);
  const subscription = useRef(/** @type {ReturnType<typeof subscribe> | null} */ (null));
  const sent = useRef("");
  const hasData = useRef(false);
  hasData.current = result.data !== undefined;
  const isTable = message !== null && "table" in message;
  const attempt = useAttempt(result.error);

  useEffect(() => {
    if (!message) return;
    let timer = 0;
    const repeat = () => {
      clearTimeout(timer);
      if (refreshMs) timer = setTimeout(document.hidden ? repeat : send, refreshMs);
    };
    const send = () => {
      subscription.current?.cancel();
      subscription.current = subscribe(message, {
        onData: (data) => setResult({ data }),
        onDone: repeat,
        onError(error) {
          // What is on the page, such as an editor with unsaved text, outlasts a change of leader.
          if (!hasData.current || !isTemporary(error)) setResult({ error });
          repeat();
        },
      });
    };
    sent.current = text;
    send();
    return () => {
      clearTimeout(timer);
      subscription.current?.cancel();
    };
  }, [key, isTable || text, attempt]);

  // The server moves a table's window without starting over.
  useEffect(() => {
    if (isTable && sent.current !== text) subscription.current?.update(message);
    sent.current = text;
  }, [text]);
  return result;
}

/**
 * Return the latest reply of a gRPC method, such as "Planning/Why". The options are `useLive`'s.
 * @param {string} method
 * @param {object | null} request Null calls nothing.
 * @param {{identity?: string, refreshMs?: number}} [options]
 */
export function useCall(method, request, options) {
  return useLive(request && { call: { method, request } }, options);
}

/**
 * @template T
 * @typedef {Loaded<T> & {reload: () => void}} Listing
 */

/**
 * Return the reply of an action that only reads. It is repeated every few seconds, and by `reload`.
 * @param {{verb: string, namespace?: string} & Record<string, unknown>} action
 * @returns {Listing<any>}
 */
export function useListing(action) {
  const [reloads, setReloads] = useState(0);
  const options = { identity: `${action.verb}/${action.namespace}`, refreshMs: LISTING_REFRESH_MS };
  return {
    ...useLive({ action, reloads }, options),
    reload: () => setReloads((count) => count + 1),
  };
}

/**
 * Return the result of an asynchronous function, which is called again when `key` changes.
 * @template T
 * @param {string} key
 * @param {() => Promise<T | undefined>} load
 * @param {number} [refreshMs] Calls it again this long after it has returned.
 * @returns {Loaded<T>}
 */
export function useAsync(key, load, refreshMs) {
  const [result, setResult] = useResult(key);
  useEffect(() => {
    let isCancelled = false;
    let timer = 0;
    const repeat = () => {
      if (refreshMs) timer = setTimeout(document.hidden ? repeat : run, refreshMs);
    };
    const run = async () => {
      const loaded = await load().then(
        (data) => ({ data }),
        (error) => ({ error }),
      );
      if (isCancelled) return;
      setResult(loaded);
      repeat();
    };
    run();
    return () => {
      isCancelled = true;
      clearTimeout(timer);
    };
  }, [key]);
  return result;
}

// The lines of a log search, in a buffer of limited size.
import { useAttempt } from "../client/hooks.js";
import { subscribe } from "../client/socket.js";
import { plainText } from "../ui/format.js";
import { useEffect, useState } from "../vendor/core.js";

export const LINES_MAX = 5_000;
const LINE_CHARACTERS_MAX = 4_000;
/** However fast lines arrive, the page is rendered at most this often. */
const RENDER_MS = 100;

/**
 * @typedef {object} LogBuffer
 * @property {LogLine[]} lines The latest lines.
 * @property {number} dropped The number of lines before them that did not fit.
 * @property {string[]} warnings
 * @property {boolean} caughtUp Whether all lines from before the search have arrived.
 * @property {Failure} [error]
 */

/** @returns {LogBuffer} */
const emptyBuffer = () => ({ lines: [], dropped: 0, warnings: [], caughtUp: false });

/**
 * Search logs. After a lost connection, the search starts again.
 * @param {object} request A LogSearchRequest. Its start time and its limit are optional.
 * @param {number} periodS
 */
export function useLogLines(request, periodS) {
  const [shown, setShown] = useState(emptyBuffer);
  const attempt = useAttempt(shown.error);
  useEffect(() => {
    let buffer = emptyBuffer();
    let timer = 0;
    /** @param {Partial<LogBuffer>} changes */
    function update(changes) {
      buffer = { ...buffer, ...changes };
      timer ||= setTimeout(() => {
        timer = 0;
        setShown(buffer);
      }, RENDER_MS);
    }
    setShown(buffer);
    const sinceTime = Math.max(Date.now() / 1000 - periodS, 0);
    const call = {
      method: "LogSearch/Search",
      request: { sinceTime, tailLines: LINES_MAX, ...request },
    };
    const subscription = subscribe(
      { call },
      {
        onStart: () => (buffer = emptyBuffer()),
        onDone: () => update({ caughtUp: true }),
        onError: (error) => update({ error }),
        onData(/** @type {LogSearchReply} */ reply) {
          const lines = buffer.lines.concat(reply.lines.map(displayed));
          update({
            lines: lines.slice(-LINES_MAX),
            dropped: buffer.dropped + Math.max(lines.length - LINES_MAX, 0),
            warnings: [...new Set([...buffer.warnings, ...reply.warnings])].slice(-5),
            caughtUp: buffer.caughtUp || reply.caughtUp,
          });
        },
      },
    );
    return () => {
      clearTimeout(timer);
      subscription.cancel();
    };
  }, [JSON.stringify(request), periodS, attempt]);
  return shown;
}

/** @param {LogLine} line */
function displayed(line) {
  const text = plainText(line.text);
  return {
    ...line,
    text: text.length > LINE_CHARACTERS_MAX ? `${text.slice(0, LINE_CHARACTERS_MAX)}…` : text,
  };
}

// The period that graphs, logs and changes cover. It is the parameter "since" of the address.
import { route, setQuery } from "../shell/router.js";

const PERIODS = [
  { name: "5m", seconds: 300, text: "Last 5 minutes" },
  { name: "15m", seconds: 900, text: "Last 15 minutes" },
  { name: "1h", seconds: 3_600, text: "Last hour" },
  { name: "6h", seconds: 21_600, text: "Last 6 hours" },
  { name: "24h", seconds: 86_400, text: "Last 24 hours" },
];
/** For logs, which can be older than a day. */
export const UNLIMITED = { name: "all", seconds: Infinity, text: "Any time" };

/**
 * Return the selected period's length, and the properties of a Select that changes it.
 * @param {string} fallback The name of the default period.
 */
export function usePeriod(fallback) {
  const periods = fallback === UNLIMITED.name ? [...PERIODS, UNLIMITED] : PERIODS;
  const [period] = [route.value.query.since, fallback].flatMap((wanted) =>
    periods.filter(({ name }) => name === wanted),
  );
  return {
    seconds: period.seconds,
    select: {
      label: "Period",
      icon: "clock",
      value: period.name,
      options: periods.map(({ name, text }) => [name, text]),
      onChange: (/** @type {string} */ since) => setQuery({ since }),
    },
  };
}

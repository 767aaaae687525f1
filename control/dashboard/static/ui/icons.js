// The icons, as strokes on a grid of 24 by 24. A resource's name is also the name of its icon.
import { html } from "../vendor/core.js";

const CIRCLE = "M3 12a9 9 0 1 0 18 0 9 9 0 1 0-18 0";
const LAYERS = "M12 3l9 5-9 5-9-5zM3 12.5l9 5 9-5M3 16.5l9 5 9-5";
const GLOBE = `${CIRCLE}M3 12h18M12 3c-5 5-5 13 0 18 5-5 5-13 0-18`;
const DISK = "M4 6c0-4 16-4 16 0s-16 4-16 0v12c0 4 16 4 16 0V6M4 12c0 4 16 4 16 0";
const CLOCK = `${CIRCLE}M12 7v5l3 2`;
const COPY = "M9 9h12v12H9zM5 15H3V3h12v2";
const ARCHIVE = "M3 4h18v5H3zM5 9v11h14V9M10 13h4";
const CLUSTERS =
  "M9 5.5a3 3 0 1 0 6 0 3 3 0 1 0-6 0M2 18a3 3 0 1 0 6 0 3 3 0 1 0-6 0M16 18a3 3 0 1 0 6 0 3 3 0 1 0-6 0M10.5 8.2l-4 7.1M13.5 8.2l4 7.1M8 18h8";
const SCALE = "M14 4h6v6M20 4l-6 6M10 20H4v-6M4 20l6-6";

/** @type {Record<string, string>} */
const PATHS = {
  overview: "M3 12h4l3-8 4 16 3-8h4",
  applications: LAYERS,
  sites: GLOBE,
  projects: CLUSTERS,
  deployments: LAYERS,
  statefulsets: DISK,
  daemonsets: "M4 4h16v6H4zM4 15h3v5H4zM10.5 15h3v5h-3zM17 15h3v5h-3z",
  replicasets: COPY,
  jobs: "M7 4l13 8-13 8z",
  cronjobs: CLOCK,
  pods: "M12 2.5l8.5 4.7v9.6L12 21.5l-8.5-4.7V7.2zM3.5 7.2L12 12l8.5-4.8M12 12v9.5",
  services: "M9 3h6v5H9zM3 16h6v5H3zM15 16h6v5h-6zM12 8v4M6 16v-4h12v4",
  ingresses: GLOBE,
  httproutes: GLOBE,
  grpcroutes: GLOBE,
  tlsroutes: GLOBE,
  tcproutes: GLOBE,
  udproutes: GLOBE,
  gateways: GLOBE,
  configmaps: "M4 7h9M17 7h3M4 17h3M11 17h9M13 4.5h4v5h-4zM7 14.5h4v5H7z",
  secrets: "M5 11h14v10H5zM8 11V7a4 4 0 0 1 8 0v4",
  persistentvolumeclaims: DISK,
  persistentvolumes: DISK,
  volumesnapshots: "M3 7h4l2-3h6l2 3h4v13H3zM8.5 13a3.5 3.5 0 1 0 7 0 3.5 3.5 0 1 0-7 0",
  volumemoves: "M4 8h15M15 4l4 4-4 4M20 16H5M9 12l-4 4 4 4",
  backups: ARCHIVE,
  backupschedules: CLOCK,
  backuprepositories: DISK,
  standbys: COPY,
  federation: CLUSTERS,
  federationmembers: CLUSTERS,
  placements: "M12 21c-9-8-7-18 0-18s9 10 0 18zM10 10a2 2 0 1 0 4 0 2 2 0 1 0-4 0",
  serviceexports: GLOBE,
  serviceimports: GLOBE,
  namespaces: "M3 5h6l2 3h10v11H3z",
  events: "M6 16v-6a6 6 0 0 1 12 0v6l2 2H4zM10 21h4",
  nodes: "M3 4h18v7H3zM3 13h18v7H3zM7 7.5h.01M7 16.5h.01",
  servicelevelobjectives: `${CIRCLE}M8 12a4 4 0 1 0 8 0 4 4 0 1 0-8 0M12 12h.01`,
  horizontalpodautoscalers: SCALE,
  kinds: "M4 4h6v6H4zM14 4h6v6h-6zM4 14h6v6H4zM14 14h6v6h-6z",
  object: "M6 3h8l5 5v13H6zM14 3v5h5",
  logs: "M4 6h16M4 10h10M4 14h16M4 18h8",
  history: "M3.5 12a8.5 8.5 0 1 0 3-6.5L3.5 8.5M3.5 3.5v5h5M12 8v4l3 2",
  clock: CLOCK,
  graph: "M4 4v16h16M8 15l4-5 3 3 5-6",
  trace: "M3 5h9M7 10h9M10 15h5M14 20h7",
  search: "M4 11a7 7 0 1 0 14 0 7 7 0 1 0-14 0M16 16l5 5",
  healthy: `${CIRCLE}M8 12.5l3 3 5-6`,
  warning: "M12 3.5l9.5 16.5h-19zM12 10v4M12 17h.01",
  progressing: "M21 12a9 9 0 1 1-9-9M17 4.5h.01M20 7.8h.01",
  paused: `${CIRCLE}M10 9v6M14 9v6`,
  unknown: `${CIRCLE}M9.5 9.5a2.5 2.5 0 1 1 3.5 2.3c-.7.4-1 .9-1 1.7M12 17h.01`,
  hint: "M9 18h6M10 21h4M9 15c0-2-3-3-3-6a6 6 0 0 1 12 0c0 3-3 4-3 6z",
  close: "M6 6l12 12M18 6L6 18",
  check: "M5 13l4 4L19 7",
  down: "M6 9l6 6 6-6",
  up: "M6 15l6-6 6 6",
  right: "M9 6l6 6-6 6",
  arrow: "M5 12h14M13 6l6 6-6 6",
  copy: COPY,
  download: "M12 4v11M7 11l5 5 5-5M4 20h16",
  sun: "M8 12a4 4 0 1 0 8 0 4 4 0 1 0-8 0M12 2v2M12 20v2M2 12h2M20 12h2M5 5l1.5 1.5M17.5 17.5L19 19M5 19l1.5-1.5M17.5 6.5L19 5",
  moon: "M20 14.5A8.5 8.5 0 1 1 9.5 4 7 7 0 0 0 20 14.5z",
  keyboard: "M2.5 6h19v12h-19zM7 10h.01M12 10h.01M17 10h.01M8 14h8",
  user: "M8 8a4 4 0 1 0 8 0 4 4 0 1 0-8 0M4.5 21c0-8 15-8 15 0",
  signOut: "M9 4H4v16h5M10 12h11M17 8l4 4-4 4",
  scale: SCALE,
  restart: "M20.5 12a8.5 8.5 0 1 1-3-6.5l3 3M20.5 3.5v5h-5",
  undo: "M9 14L4 9l5-5M4 9h10.5a5.5 5.5 0 0 1 0 11H11",
  delete: "M4 7h16M9 7V4h6v3M6 7l1 14h10l1-14M10 11v6M14 11v6",
  cordon: `${CIRCLE}M5.7 5.7l12.6 12.6`,
  drain: "M4 13v7h16v-7M12 15V4M8 8l4-4 4 4",
  terminal: "M3 4h18v16H3zM7 9l3 3-3 3M13 15h4",
  reveal: "M2 12c5-9 15-9 20 0-5 9-15 9-20 0zM9 12a3 3 0 1 0 6 0 3 3 0 1 0-6 0",
  menu: "M4 6h16M4 12h16M4 18h16",
  phone: "M7 2.5h10v19H7zM11 18h2",
  alerts: "M7 18v-6a5 5 0 0 1 10 0v6M4 18h16v3H4zM12 2v2M4 5.5L5.5 7M20 5.5L18.5 7",
  certificates: "M12 3l8 3v6c0 5-4 8-8 9-4-1-8-4-8-9V6zM8.5 12l2.5 2.5 4.5-5",
  upgrades: `${CIRCLE}M12 16V8M8.5 11.5L12 8l3.5 3.5`,
  plus: "M12 5v14M5 12h14",
  minus: "M5 12h14",
};

/**
 * An icon is decoration, so the control around it needs its own text or label.
 * @param {{name: string}} props
 */
export function Icon({ name }) {
  const [key] = name.split(".");
  const path = Object.hasOwn(PATHS, key) ? PATHS[key] : PATHS.object;
  return html`<svg class="icon" viewBox="0 0 24 24" aria-hidden="true"><path d=${path} /></svg>`;
}

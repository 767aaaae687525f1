// The messages that the dashboard receives, for the type checker. Those of gRPC methods are
// documented in proto/holdfast/api/rpc/v1.

/** What a component returns, or takes as its content. */
type Markup = import("preact").ComponentChildren;

interface Hello {
  user: string;
  groups: string[];
  namespaces: string[];
  allNamespaces: boolean;
  rights: string;
  kinds: string;
}
/** An error from the socket or the REST API. `code` is an HTTP status, or 0 without a reply. */
interface Failure {
  code: number;
  reason: string;
  message: string;
  causes?: FailureCause[];
}
interface FailureCause {
  field?: string;
  message: string;
}
/** An object. `namespace` is "" if it is cluster-scoped. */
interface Target {
  resource: string;
  namespace: string;
  name: string;
}

interface TableRow {
  namespace: string;
  name: string;
  uid: string;
  created: number;
  cells: string[];
}
interface TableWindow {
  columns: { name: string; wide: boolean }[];
  total: number;
  offset: number;
  rows: TableRow[];
}
interface LiveObject {
  object: any;
  yaml: string;
  describe: string;
}

interface WorkloadRevision {
  revision: number;
  cause: string;
  outcome: string;
  images: string[];
  created: number;
  current: boolean;
  isPrevious: boolean;
}

interface RoleGrant {
  role: string;
  namespace: string;
  binding: string;
  isShared: boolean;
  isBuiltIn: boolean;
}
interface AccessSubject {
  kind: string;
  namespace: string;
  name: string;
  user: string;
  isMissing: boolean;
  revokedTime: number;
  certificateExpiry: number;
  grants: RoleGrant[];
  grantCount: number;
}
interface UsersReply {
  subjects: AccessSubject[];
  roles: string[];
  warnings: string[];
}

interface AlertsReply {
  alerts: any[];
  total: number;
  receivers?: any[];
  silences?: any[];
}
interface MachineRow {
  name: string;
  status: any;
  hasOpenReboot: boolean;
}
interface CertificateRow {
  namespace: string;
  secret: string;
  hosts: string[];
  users: Target[];
  issuer: string;
  expiry: number;
  renewal: number;
  isOrdered: boolean;
  problems: string[];
}
interface DeletedVolume {
  name: string;
  node: string;
  state: string;
  namespace: string;
  claim: string;
  namespaceGone: boolean;
  deletedAt: number;
  expiresAt: number;
  size: string;
}
interface ClusterCredential {
  kind: string;
  name: string;
  state: string;
  expiresAtS: number;
  expiresSoon: boolean;
  renewal: string;
}
interface CredentialsReply {
  credentials: ClusterCredential[];
  rotations: {
    key: string;
    phase: string;
    phaseSinceS: number;
    waits: { message: string; step: string }[];
  }[];
}

interface BackupRow {
  name: string;
  phase: string;
  message: string;
  time: number;
  repository: string;
  schedule: string;
  namespaces: string[];
  bytes: number;
  savedClaims: number;
  warningCount: number;
  warnings: string[];
  skippedCount: number;
  skipped: { claim: string; message: string }[];
}
interface BackupRows {
  backups: BackupRow[];
  total: number;
}

interface Proposal {
  text: string;
  lines: string[];
}
interface ContainerLog {
  namespace: string;
  pod: string;
  container: string;
  previous: boolean;
}
interface JobLog {
  namespace: string;
  name: string;
  sinceTime: number;
}
interface Trouble {
  pods: string[];
  count: number;
  sentences: string[];
  obstacles: { nodes: number; reason: string; names: string[] }[];
  proposals: Proposal[];
  hints: Proposal[];
  logs: ContainerLog[];
  jobLog?: JobLog;
}
interface WhyReply {
  troubles: Trouble[];
  others: number;
  summary: string;
  chain: { text: string; time: number }[];
}

interface ObjectHealth extends Target {
  kind: string;
  health: string;
  summary: string;
}
interface ObjectProblem {
  object: ObjectHealth;
  cause: string;
  sinceTime: number;
  why?: WhyReply;
  affected: string[];
  affectedCount: number;
}
interface HealthCount {
  group: string;
  total: number;
  healthy: number;
}
interface ProblemsReply {
  problems: ObjectProblem[];
  unknown: ObjectHealth[];
  total: number;
  counts: HealthCount[];
}
interface ApplicationSummary {
  object: ObjectHealth;
  desiredPods: number;
  readyPods: number;
  updatedPods: number;
  images: string[];
  creationTime: number;
  services: ApplicationSummary[];
}
interface ApplicationHost {
  host: string;
  url: string;
  redirect: string;
  ingress: string;
}
interface ApplicationService {
  name: string;
  names: string[];
  role: string;
  replicas: number;
  isStopped: boolean;
}
interface ClaimUsage {
  claim: string;
  usedBytes?: number;
  capacityBytes: number;
  availableBytes: number;
  sharesDisk: boolean;
  unknown: string;
}
interface ApplicationReply {
  services: ApplicationService[];
  maintenance: { host: string; service: string; isOn: boolean; allowed: string[] }[];
  mainServices: string[];
  hosts: ApplicationHost[];
  ports: { service: string; port: string; where: string; problem: string; needsMove: boolean }[];
  directions: string[];
  volumes: { name: string; size: string; phase: string; services: string[] }[];
  runs: { job: string; command: string; status: string; created: number }[];
}
interface ApplicationMachinesReply {
  machines: {
    name: string;
    services: string[];
    volumes: string[];
    loss: string;
    isFatal: boolean;
  }[];
  omitted: number;
  hasOthers: boolean;
  replicatedVolumes: string[];
  notes: string[];
}
interface ReleaseRow {
  number: number;
  status: string;
  isCurrent: boolean;
  hasServed: boolean;
  isFinished: boolean;
  step: string;
  created: number;
  author: string;
  commit: string;
  description: string;
  failure: string;
  failedPods: string;
  crashLog: { resource?: string; name?: string; container?: string; untilTime?: number };
  undoneBy: number;
}
interface ReleasesReply {
  releases: ReleaseRow[];
  previous: number | null;
  request: ReleaseRow | null;
  site: Record<string, string> | null;
}
interface VariableRow {
  name: string;
  services: string[];
  isStored: boolean;
}
interface StoredVariableRow {
  name: string;
  isStaged: boolean;
  isRemoved: boolean;
}
interface VariablesReply {
  services: string[];
  variables: VariableRow[];
  stored: StoredVariableRow[];
  omitted: number;
}
interface ReleaseStarted {
  name: string;
  isStaged?: boolean;
  isChanged: boolean;
  release: number;
  warnings: string[];
}
interface ApplicationsReply {
  applications: ApplicationSummary[];
  total: number;
}
interface TreeItem {
  object: ObjectHealth;
  parents: number[];
  details: string[];
}
interface TreeReply {
  application?: ApplicationSummary;
  items: TreeItem[];
  omittedPods: number;
  rollout: string;
  scalers: ObjectHealth[];
}
interface ResourceLoad {
  allocatable: number;
  requested?: number;
  used?: number;
}
interface NodeSummary {
  object: ObjectHealth;
  unschedulable: boolean;
  cpuCores?: ResourceLoad;
  memoryBytes?: ResourceLoad;
  pods?: ResourceLoad;
  address: string;
  version: string;
}
interface NodeSummariesReply {
  nodes: NodeSummary[];
  total: number;
  sum?: NodeSummary;
}

type Points = (number | null)[];
type UsageField =
  | "cpuCores"
  | "memoryBytes"
  | "receivedBytesS"
  | "sentBytesS"
  | "restarts"
  | "requestsS"
  | "errorsS";
interface UsageSeries extends Record<UsageField, Points> {
  namespace: string;
  name: string;
}
interface UsageHistoryReply {
  startTime: number;
  stepS: number;
  items: UsageSeries[];
  warnings: string[];
}

interface LogLine {
  timeNs: number;
  pod: string;
  container: string;
  text: string;
  stderr: boolean;
}
interface LogSearchReply {
  lines: LogLine[];
  warnings: string[];
  caughtUp: boolean;
}

interface TraceSpan {
  spanId: string;
  parentId: string;
  name: string;
  object: string;
  startMs: number;
  durationMs: number;
  error: string;
  unfinished: boolean;
  attributes: Record<string, string>;
}
interface ChangeTrace {
  traceId: string;
  startTime: number;
  spans: TraceSpan[];
  omittedPods: number;
}
interface TracesReply {
  traces: ChangeTrace[];
  warnings: string[];
}

interface FieldChange {
  path: string;
  before?: string;
  after?: string;
  redacted: boolean;
}
interface ObjectChange extends Target {
  time: number;
  user: string;
  action: string;
  kind: string;
  fields: FieldChange[];
  omittedFields: number;
  impersonator: string;
  operation: string;
  revision: number;
}
interface ChangeHistoryReply {
  changes: ObjectChange[];
  more: boolean;
  keptSinceTime: number;
  incompleteUntilTime: number;
}

interface CpuAndMemory {
  cpuMillis: number;
  memoryBytes: number;
}
interface ContainerAdvice {
  name: string;
  requests?: CpuAndMemory;
  used?: CpuAndMemory;
  suggestedRequests?: CpuAndMemory;
  observedS: number;
  notes: string[];
  command: string;
}
interface UsageAdviceReply {
  items: { containers: ContainerAdvice[] }[];
  warnings: string[];
}

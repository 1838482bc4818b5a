// The fields of crates/api/api that the page reads.

interface Overview {
  Manager: string;
  HasQuorum: boolean;
  Nodes: NodeSummary[];
  Services: ServiceSummary[];
  Problems: ClusterProblem[];
  Backups: BackupStatus;
}
interface ClusterProblem {
  ID: string;
  Code: string;
  Object: string;
  Title: string;
  Cause: string;
  Since: string;
  IsCritical: boolean;
  Next: string;
  NextOn: string;
  EffectOf: string;
  Task: string;
}
interface BackupStatus {
  Spec: { Repository: string; Schedule: string; TimeZone: string } | null;
  Next: string | null;
  Items: BackupItem[];
  Warnings: string[];
}
interface BackupItem {
  Name: string;
  Node: string;
  State: string;
  Message: string;
  Remedy: string;
  Last: string | null;
  Bytes: number;
  PauseMs: number;
}
interface JobSchedule {
  Expression: string;
  TimeZone: string;
  Next: string | null;
  RunningSince: string | null;
  IsLate: boolean;
  Last: { Ended: string; ExitCode: number } | null;
}
interface StackChange {
  Kind: string;
  Name: string;
  Action: string;
  Fields: { Path: string; Old: unknown; New: unknown }[];
}
interface NodeSummary {
  Name: string;
  Role: string;
  State: string;
  Message: string;
  Since: string;
  Address: string;
  ManagerStatus: string;
  NanoCpus: number;
  MemoryBytes: number;
  EngineVersion: string;
  Disk: { Bytes: number; FreeBytes: number; Inodes: number; FreeInodes: number } | null;
  ReservedNanoCpus: number;
  ReservedMemoryBytes: number;
  Running: number;
  Spec: { Availability: string; Labels: Record<string, string> };
}
interface Port {
  Port: number;
  Target: number;
  Protocol: string;
}
interface ServiceSummary {
  Name: string;
  Stack: string;
  Mode: string;
  Image: string;
  Running: number;
  Desired: number;
  Reason: string;
  Update: string;
  Ports: Port[];
  Failures: number;
  Schedule: JobSchedule | null;
}
interface Service {
  Spec: { Labels: Record<string, string>; Mode: string | { Replicated?: { Replicas: number } } };
  PreviousSpec: object | null;
  Vips: { Network: string; Address: string }[];
  Update: { State: string; Started: string; Message: string } | null;
  Canary: Canary | null;
}
interface Canary {
  Service: string;
  State: string;
  Reason: string;
  Started: string;
  Share: number;
  Replicas: number;
  Running: number;
  MaxErrors: number | null;
  Task: { Container: { Image: string } | null };
}
interface Task {
  ID: string;
  Name: string;
  Service: string;
  Node: string;
  DesiredState: string;
  State: string;
  Since: string;
  Message: string;
  Error: string;
  UpToDate: boolean;
  Exit: number | null;
  Image: string;
  Command: string[];
  Networks: { Network: string; Addresses: string[] }[];
}
interface Backend {
  Endpoint: string;
  Share: number;
}
interface TaskUsage {
  ID: string;
  Time: string;
  CpuNs: number;
  Memory: number;
  MemoryLimit: number | null;
  Interfaces: Record<string, { ReceivedBytes: number; SentBytes: number }>;
}
interface PastEvent {
  Time: string;
  Message: string;
  IsWarning: boolean;
  Service: string;
  Node: string;
}
interface LogEvent {
  Time?: string;
  Task?: string;
  Stream?: string;
  Text?: string;
  message?: string;
}
interface Volume {
  Name: string;
  Services: string[];
  Move: { To: string; State: string } | null;
  Error: string | null;
}
interface Ends {
  Client: string;
  Server: string;
  Port: number;
}
interface TrafficRow extends Ends {
  Connections: number;
  Open: number;
  Failures: number;
  SentBytes: number;
  ReceivedBytes: number;
  Retransmissions: number;
  RoundTripUs: number;
}
interface HttpRoute {
  Name: string;
  Port: number;
  IsH2c: boolean;
  Expires: string | null;
}
interface HttpRow {
  Route: string;
  Task: string;
  TaskID: string;
  Requests: number;
  Errors: number;
  MedianUs: number | null;
  P99Us: number | null;
}
interface Denial extends Ends {
  Protocol: string;
  Audited: boolean;
  Count: number;
  Last: string;
  Ended?: boolean;
}
interface PolicyRule {
  Service: string;
  Direction: string;
  Network: string;
  Rule: string;
  Mode: string;
}
interface Trace {
  Hops: {
    Node: string;
    Verified: boolean;
    Verdict: string;
    Message: string;
    Steps: { Table: string; Key: string; Found: string }[];
  }[];
}

/** The parts of a stream, as crates/api/ui/src/view.rs names them. */
interface Values {
  role: string;
  overview: Overview;
  history: { Events: PastEvent[]; HasMore: boolean; Warnings: string[] };
  service: Service;
  tasks: Task[];
  routes: { Routes: HttpRoute[]; Warnings: string[] };
  requests: { Rows: HttpRow[]; Warnings: string[] };
  vip: { Backends: Backend[]; Published: Backend[] };
  usage: { Tasks: TaskUsage[]; Warnings: string[] };
  logs: LogEvent[];
  work: { Tasks: Task[]; Volumes: Volume[] };
  traffic: { Rows: TrafficRow[]; Warnings: string[] };
  denials: { Denials: Denial[] };
  rules: PolicyRule[];
  backups: BackupStatus;
  loads: Record<string, TaskUsage[]>;
  task: Task;
  container: { Health: string | null };
  stack: {
    Holder: string | null;
    IsUnfinished: boolean;
    ChangedByOthers: string[];
    Releases?: { Number: number; Outcome: string; Reason: string; IsCurrent: boolean }[];
    Rollback: { Release: number; Changes: StackChange[]; Warnings: string[]; Failures: string[] } | null;
  };
}
/** The last value, and the error if the last answer was one. */
interface Part<T> {
  value?: T;
  error?: string;
}
type Parts = { [Name in keyof Values]?: Part<Values[Name]> };

interface View {
  screen: string;
  service?: string;
  node?: string;
  stack?: string;
  task?: string;
  warnings?: string;
}
/** The properties of every screen. */
interface ScreenProps {
  view: View;
  parts: Parts;
  overview: Overview;
  canOperate: boolean;
}
type Tone = "good" | "warn" | "bad" | "plain";

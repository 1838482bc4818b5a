// The fields of crates/api that the page reads.

interface Overview {
  Manager: string;
  HasQuorum: boolean;
  Nodes: NodeSummary[];
  Services: ServiceSummary[];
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
  RecentFailures: number;
  Reason: string;
  Remedy: string;
  Update: string;
  Ports: Port[];
}
interface Service {
  Spec: { Labels: Record<string, string>; Mode: string | { Replicated?: { Replicas: number } } };
  PreviousSpec: object | null;
  Vips: { Network: string; Address: string }[];
  Update: { State: string; Started: string; Message: string } | null;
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
interface Denial extends Ends {
  Protocol: string;
  Audited: boolean;
  Count: number;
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

/** The parts of a stream, as crates/ui/src/view.rs names them. */
interface Values {
  role: string;
  overview: Overview;
  status: { Problems: { Code: string; Message: string; Needed: string }[] };
  history: { Events: PastEvent[]; HasMore: boolean; Warnings: string[] };
  service: Service;
  tasks: Task[];
  vip: { Backends: Backend[]; Published: Backend[] };
  usage: { Tasks: TaskUsage[]; Warnings: string[] };
  logs: LogEvent[];
  work: { Tasks: Task[]; Volumes: Volume[] };
  traffic: { Rows: TrafficRow[]; Warnings: string[] };
  denials: { Denials: Denial[] };
  rules: PolicyRule[];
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

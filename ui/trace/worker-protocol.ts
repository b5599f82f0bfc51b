/** Messages between the page and the trace worker. */
import type { AgentRun } from './agents/agent-run.ts';
import type { SpanDetails } from './span-details.ts';
import type { Trace } from './trace.ts';
import type { CriticalPath } from './critical-path.ts';
import type { FailureCause } from './failure-cause.ts';

/** Which node served a trace and how complete it is, from the response headers. Embedded in saved traces. */
export interface TraceSource {
  readonly node: string;
  readonly mode: string;
  readonly isLinearizable: boolean;
  /** When the first page was requested, in ms since the epoch. */
  readonly askedMs: number;
  /** Whether older spans of the trace may have expired. */
  readonly hasExpired: boolean;
  /** Refines `hasExpired`: spans may have been in an archive file that was lost. */
  readonly hasLostSpans?: boolean;
  /** Whether the archive was unavailable, and may hold more spans. */
  readonly lacksArchive?: boolean;
  /** Describes the gaps that no other field covers, such as a cell that a gateway skipped. */
  readonly warnings?: readonly string[];
  /** After a mode switch, the members that may still hold unreplicated spans. */
  readonly unsettled: string;
}

/** What the worker reports instead of a `TraceSource`. */
export interface TraceResponses {
  readonly requestedAtMs: number;
  readonly pageHeaders: readonly Readonly<Record<string, string>>[];
}

/** A request for data of the loaded trace. */
export type WorkerQuery =
  | { readonly kind: 'details'; readonly span: number }
  | { readonly kind: 'find'; readonly text: string }
  | { readonly kind: 'agents'; readonly maxBytes: number }
  | { readonly kind: 'bytes' };

/** The result of each kind of query. */
export interface WorkerResults {
  readonly details: SpanDetails;
  readonly find: Uint8Array;
  readonly agents: AgentRun | null;
  readonly bytes: Blob;
}

export type WorkerRequest =
  | { readonly kind: 'open'; readonly path: string; readonly token: string | null; readonly tenant: string | null }
  | (WorkerQuery & { readonly requestId: number });

export interface AnalyzedTrace<Source = TraceSource> {
  readonly kind: 'trace';
  readonly title: string;
  readonly trace: Trace;
  readonly path: CriticalPath;
  /** Null if no span failed. */
  readonly failure: FailureCause | null;
  readonly source: Source;
  /** False while more pages are loading. */
  readonly isComplete: boolean;
}

export type WorkerResponse =
  | AnalyzedTrace<TraceResponses>
  | { readonly kind: 'failed'; readonly code: string; readonly message: string }
  | { readonly kind: 'result'; readonly requestId: number; readonly result: WorkerResults[keyof WorkerResults] };

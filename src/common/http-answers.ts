/** Answers of the HTTP API that the command line and the web UI both read (docs/http.md). Times are ns as decimal digits. */

import type { DurationHistogram } from './duration-quantile.ts';

/** What a list says of a trace. */
export interface FoundTrace {
  readonly traceId: string;
  readonly startNs: string;
  readonly durationNs: string;
  readonly root: {
    readonly service: string;
    readonly name: string;
    /** Nodes before version 0.4.0 do not say it. */
    readonly durationNs?: string;
  } | null;
  readonly spans: number;
  readonly errors: number;
  readonly services: readonly (readonly [name: string, startNs: string, durationNs: string])[];
}

/** The same in the answer of a search. */
export interface RankedTrace extends FoundTrace {
  /** When the newest matching span started. */
  readonly rankNs: string;
  /** Spans of it came from the archive. */
  readonly archived?: boolean;
  /** Values by attribute, if some were asked for. */
  readonly columns?: Readonly<Record<string, readonly string[]>>;
  /** Some of the spans that match, if they were asked for, and how many there are. */
  readonly matching?: readonly MatchingSpan[];
  readonly matches?: number;
  /** What an AI agent did in it, if that was asked for. Absent: no agent called a model or a tool. */
  readonly turn?: FoundTurn;
}

/** A turn of a conversation, in short. */
export interface FoundTurn {
  /** null: no span says it. */
  readonly agent: string | null;
  readonly conversation: string | null;
  /** How the question begins. null: the SDK sends no texts. */
  readonly asked: string | null;
  /** The same of the first question that the model was sent. It can be that of an earlier turn. */
  readonly first: string | null;
  /** The first tool that failed, or the model if it did not answer. null: all went well. */
  readonly failed: { readonly name: string | null; readonly error: string } | null;
  /** Read and written. */
  readonly tokens: number;
  /** US dollars. null: no price is known. */
  readonly cost: number | null;
  /** Present if `cost` leaves out calls that have no price. */
  readonly unpricedCalls?: number;
}

/** What a search of the archive may have to read. */
export interface ArchiveReach {
  /** There is an archive. */
  readonly hasArchive: boolean;
  readonly files: number;
  /** At most: a search leaves out what it does not need. */
  readonly bytes: number;
}

/** A span that a search is about. */
export interface MatchingSpan {
  readonly spanId: string;
  readonly service: string;
  readonly name: string;
  readonly startNs: string;
  readonly durationNs: string;
  readonly failed: boolean;
  readonly columns?: Readonly<Record<string, readonly string[]>>;
}

/** What calls of AI models or tools used. */
export interface Used {
  readonly calls: number;
  /** All of the input, also what the provider had in its cache. */
  readonly read: number;
  readonly cached: number;
  readonly written: number;
}

/** One number for each step. `cost`: without the calls that have no price. */
export interface UsedOverTime {
  readonly calls: readonly number[];
  readonly errors: readonly number[];
  /** Read and written. */
  readonly tokens: readonly number[];
  readonly cost: readonly number[];
}

/** Calls of one model with one value. */
export interface Usage extends Used {
  /** null: the calls do not say it. */
  readonly value: string | null;
  readonly model: string | null;
  readonly errors: number;
  readonly tookNs: number;
  /** US dollars, of the calls with a price. null: none has one. */
  readonly cost: number | null;
  /** The calls without a price. */
  readonly unpriced: Used;
  /** null: there are too many values. */
  readonly overTime: UsedOverTime | null;
}

/** The answer of `GET /api/v1/usage`. */
export interface UsageAnswer {
  /** Those with the most tokens first. */
  readonly usage: readonly Usage[];
  readonly fromMs: number;
  readonly stepMs: number;
  /** With `deferTotals=true`, which gateways send: the traces whose agent totals were left out. */
  readonly deferredTraces?: readonly string[];
  /** Of all values together. */
  readonly overTime: UsedOverTime;
  /** The numbers are complete from this time on, in ns; null: all are. */
  readonly searchedTo: string | null;
  /** Some values are left out. */
  readonly more?: true;
}

/** What a token of a model costs, in US dollars. */
export interface Price {
  readonly read: number;
  /** Of the input that the provider had in its cache. */
  readonly cached: number;
  readonly written: number;
}

/** The answer of `GET /api/v1/prices`. A model without a price is not in it. */
export interface PricesAnswer {
  readonly prices: readonly (Price & { readonly model: string })[];
}

/** Calls of an operation in `GET /api/v1/usual`. */
export interface UsualCalls {
  readonly service: string;
  readonly name: string;
  readonly kind: string;
  /** What they went to, or where the messages came from; empty: nowhere, or no attribute says it. */
  readonly to: string;
  readonly calls: number;
  readonly fineDurations: DurationHistogram;
}

/** A service, or what it calls, in `GET /api/v1/map`. */
export interface MapNode {
  readonly name: string;
  /** `outside`: an address. What is there sends no spans, or several services share it. */
  readonly kind: 'service' | 'database' | 'messaging' | 'outside';
  /** `postgresql`, `kafka`. Only of databases and brokers, if they are known by their address. */
  readonly system?: string;
  /** Calls that this service served for callers that send no spans. */
  readonly otherCalls?: number;
}

export interface MapEdge {
  readonly from: string;
  readonly to: string;
  /** Finds exactly the spans that count. Absent: the caller names no address, so its calls were found in traces. */
  readonly query?: string;
  /** The numbers are estimates. */
  readonly about?: true;
  readonly calls: number;
  readonly errors: number;
  /** `[k]` counts durations in (2^(k-1), 2^k] ns, and `[0]` those up to 1 ns. */
  readonly durations: readonly number[];
  /** The same, more finely, with the longest one. */
  readonly fineDurations: DurationHistogram;
}

/** How an answer was counted: every span that is wanted, between two numbers of them, or a share of the spans. */
export type Counted = 'all' | { readonly atLeast: number; readonly atMost: number } | { readonly share: number };

/** Some spans in `GET /api/v1/groups`. */
export interface CountedGroup {
  /** Finds exactly these spans. null: it would be too long. */
  readonly query: string | null;
  /** One number for each step. */
  readonly calls: readonly number[];
  readonly errors: readonly number[];
  readonly longestNs: number;
  readonly p50Ns: number | null;
  readonly p95Ns: number | null;
  readonly fineDurations: DurationHistogram;
}

/** The answer of `GET /api/v1/groups`. */
export interface GroupsAnswer {
  readonly fromMs: number;
  readonly stepMs: number;
  /** The largest first. */
  readonly groups: readonly (CountedGroup & { readonly value: string })[];
  /** All further values; spans without the attribute. null: there are none. */
  readonly others: CountedGroup | null;
  readonly without: CountedGroup | null;
  readonly counted: Counted;
  /** The numbers are complete from this time on; null: all are. */
  readonly summarisedFrom: number | null;
  /** A group can have more spans than it says. */
  readonly more?: true;
}

/** A line of `GET /api/v1/changes`: some calls fail, are slow or are made more often than usual. */
/** Something else that most calls of a change have: an attribute, or the service that made them. The other one is null. */
export interface ChangeAlternative {
  readonly attribute: { readonly key: string; readonly value: string } | null;
  readonly caller: string | null;
  /** Calls with it in the time of the change that failed or were slow, and all of them, as far as the node looked at them. */
  readonly spans: number;
  readonly of: number;
  readonly tookMs: number;
}

export interface Change {
  readonly kind: 'failed' | 'slow' | 'calls';
  readonly service: string;
  /** null: any that the service is asked for. */
  readonly operation: string | null;
  /** What the calls go to; null: the service was called. */
  readonly to: string | null;
  /** Only calls with it changed; null: all. */
  readonly attribute: { readonly key: string; readonly value: string } | null;
  /** The change began between these times, in ms since 1970. */
  readonly sinceMs: readonly [number, number];
  /** null: it goes on. */
  readonly untilMs: number | null;
  /** This query finds `spans` in `time`: those that failed, those that were slow, or all calls. */
  readonly q: string;
  readonly time: { readonly from: string; readonly to: string };
  readonly spans: number;
  /** This one finds `of` there: all of these calls, or for `calls`, the requests that made them. */
  readonly qOf: string;
  readonly of: number;
  /** How these two were counted: see `GET /api/v1/traces/histogram`. */
  readonly counted: Counted;
  /** The share of other calls that fail or are slow, or how many calls a request usually makes. */
  readonly usual: number;
  /** How long the calls take, and usually take: the geometric mean. */
  readonly tookMs: number;
  readonly usualMs: number;
  /** These tell the same calls apart. Changes that were told by an older version have none. */
  readonly alternatives?: readonly ChangeAlternative[];
  /** Where such calls begin, from a sample: requests from outside, the most frequent first. */
  readonly affects?: readonly { readonly service: string; readonly operation: string }[];
}

export interface ChangesAnswer {
  /** Those that go on come first. */
  readonly changes: readonly Change[];
  /** What was looked at, in ms since 1970; null: nothing yet. */
  readonly looked: { readonly fromMs: number; readonly toMs: number } | null;
  /** The node still reads the last hours: ask again in some seconds. */
  readonly isReading: boolean;
  /** The share of the spans that was looked at. */
  readonly share: number;
}

/** docs/deletion.md explains each reason. Clients must accept reasons that they do not know. */
export type DeletionGapReason =
  | 'hashed-attribute'
  | 'hash-key'
  | 'removed-attribute'
  | 'masked-value'
  | 'pattern-limit'
  | 'uncopied-spans'
  | 'stale-read'
  | 'node-behind'
  | 'node-down'
  | 'archive-unreadable'
  | 'archive-stopped'
  | 'archive-not-adopted'
  | 'time-range'
  | 'expired'
  | 'backups'
  | 'old-version'
  | 'cell';

/** A place that a deletion does not reach, or a reason why it may miss a match. */
export interface DeletionGap {
  readonly reason: DeletionGapReason;
  /** Whether a match may remain readable in the cluster or its archive. */
  readonly mayRemainReadable: boolean;
  /** The nodes, archive files or attributes concerned. */
  readonly names: readonly string[];
  /** The cause and the remedy, in complete sentences. It never contains a value from the condition. */
  readonly message: string;
  /** Set only by a gateway with several cells. */
  readonly cell?: string;
}

/** Releases before 0.7.0 omit both fields. */
export interface DeletionCoverage {
  /** True if no gap has `mayRemainReadable`. */
  readonly complete: boolean;
  readonly gaps: readonly DeletionGap[];
}

/** The response to `POST /api/v1/deletions`. */
export interface DeletionResult extends Deletion, Partial<DeletionCoverage> {}

/** What a deletion would delete. */
export interface DeletableTraces extends Partial<DeletionCoverage> {
  readonly traces: number;
  /** All spans of these traces. */
  readonly spans: number;
  /** Those that the condition is about. */
  readonly matching: number;
  /** Nodes with spans that no other node has yet (mode ap). What only they have was not searched. */
  readonly uncopied: readonly string[];
  /** Set by a gateway if some cells have not recorded an earlier deletion. The next deletion completes it. */
  readonly unfinished?: {
    readonly traces: number;
    readonly cells: readonly string[];
    /** The number that the interrupted request confirmed: its traces plus the current matches. */
    readonly confirm: number;
  };
}

/**
 * A line of `POST /api/v1/deletions/found`, as NDJSON: more traces, and the sums until then. The last line has no traces, and is the answer
 * that others get as JSON.
 */
export interface DeletablePart extends DeletableTraces {
  readonly traceIds: readonly string[];
  /** All traces with a newer span that matches have been found; null: all traces. */
  readonly searchedTo: string | null;
}

/** A deletion, and how far it is. */
export interface Deletion {
  readonly deletion: number;
  /** Only at a gateway with several clusters, which number their deletions on their own. */
  readonly cell?: string;
  readonly traces: number;
  readonly spans: number;
  readonly ticket: string | null;
  /** null: nobody had to say who they are. */
  readonly by: string | null;
  /** Since then, no read shows the traces. */
  readonly atMs: number;
  readonly nodes: readonly CleanedNode[];
  /** null: the traces were never in an archive. */
  readonly archive: CleanedFiles | null;
}

export interface CleanedFiles {
  readonly files: number;
  /** Those that still have to be written again. */
  readonly left: number;
  readonly sinceMs: number | null;
  /** Why the last try failed; null: it did not, as far as this node knows. */
  readonly failure: string | null;
}

/** Whether the disk of a node still has something of the deleted traces. */
export interface CleanedNode {
  readonly id: string;
  /** `away`: the node is not connected, and still has them. */
  readonly state: 'clean' | 'cleaning' | 'away';
  readonly sinceMs: number | null;
}

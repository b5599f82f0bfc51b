/**
 * The HTTP API's response types, shared by the CLI and the web UI (docs/http.md). Times that are strings hold
 * nanoseconds in decimal.
 */

import type { DurationHistogram } from './duration-histogram.ts';

/** A trace as it appears in a list. */
export interface TraceOverview {
  readonly traceId: string;
  readonly startNs: string;
  readonly durationNs: string;
  readonly root: {
    readonly service: string;
    readonly name: string;
    readonly durationNs: string;
    /** The path of the request, if `name` is generic, such as `GET`. */
    readonly path?: string;
  } | null;
  /** Stands in for a missing root. */
  readonly longestSpan?: { readonly service: string; readonly name: string; readonly path?: string };
  /** The number of spans. `errors` is the number of failed spans. */
  readonly spans: number;
  readonly errors: number;
  readonly services: readonly (readonly [name: string, startNs: string, durationNs: string])[];
}

/** A trace in a search response. */
export interface RankedTrace extends TraceOverview {
  /** The start time of the newest matching span. */
  readonly rankNs: string;
  /** True if some of the spans came from the archive. */
  readonly archived?: boolean;
  /** The values of the requested attributes, by key. */
  readonly columns?: Readonly<Record<string, readonly string[]>>;
  /** Some of the matching spans, if requested. `matches` is their total number. */
  readonly matching?: readonly MatchingSpan[];
  readonly matches?: number;
  /** The AI agent activity in the trace, if requested. Absent if no agent called a model or a tool. */
  readonly turn?: TurnOverview;
}

/** A summary of one turn in a conversation with an AI agent. */
export interface TurnOverview {
  /** Null if no span names the agent. */
  readonly agent: string | null;
  readonly conversation: string | null;
  /** The beginning of the user's prompt, or null if the SDK does not record message content. */
  readonly asked: string | null;
  /** The beginning of the first prompt that was sent to the model, which may belong to an earlier turn. */
  readonly first: string | null;
  /** The first tool that failed, or the model if it did not respond. Null if nothing failed. */
  readonly failed: { readonly name: string | null; readonly error: string } | null;
  /** Input plus output tokens. */
  readonly tokens: number;
  /** In US dollars, or null if no price is known. */
  readonly cost: number | null;
  /** The number of calls that `cost` excludes because they have no price. Absent if there are none. */
  readonly unpricedCalls?: number;
}

/** How much data a search of the archive may have to read. */
export interface ArchiveScanEstimate {
  readonly hasArchive: boolean;
  readonly files: number;
  /** An upper bound, because a search skips the data that it does not need. */
  readonly bytes: number;
  /** True if the cluster has tenants. `files` and `bytes` are then 0, because they would cover all tenants. */
  readonly sizeHidden?: boolean;
}

/** A span that matches a search. */
export interface MatchingSpan {
  readonly spanId: string;
  readonly service: string;
  readonly name: string;
  readonly startNs: string;
  readonly durationNs: string;
  readonly failed: boolean;
  readonly columns?: Readonly<Record<string, readonly string[]>>;
}

/** The number of AI model or tool calls, and the tokens that they consumed. */
export interface UsageTotals {
  readonly calls: number;
  /**
   * `read` counts input tokens, including the `cached` ones that the provider served from its cache. `written` counts
   * output tokens.
   */
  readonly read: number;
  readonly cached: number;
  readonly written: number;
}

/** One value per time step. `cost` excludes calls that have no price. */
export interface UsageSeries {
  readonly calls: readonly number[];
  readonly errors: readonly number[];
  /** Input plus output tokens. */
  readonly tokens: readonly number[];
  readonly cost: readonly number[];
}

/** The usage of one model for one value of the grouping attribute. */
export interface ModelUsage extends UsageTotals {
  /** Null for calls that lack the attribute. */
  readonly value: string | null;
  readonly model: string | null;
  readonly errors: number;
  /** The total duration of the calls. */
  readonly tookNs: number;
  /** The cost of the priced calls in US dollars, or null if none has a price. */
  readonly cost: number | null;
  /** The calls that have no price. */
  readonly unpriced: UsageTotals;
  /** Null if there are too many distinct values. */
  readonly overTime: UsageSeries | null;
}

/** The response to `GET /api/v1/usage`. */
export interface UsageResponse {
  /** Sorted by token count, descending. */
  readonly usage: readonly ModelUsage[];
  readonly fromMs: number;
  readonly stepMs: number;
  /**
   * With `deferTotals=true`, the response excludes the token totals that agents report, and lists the IDs of their
   * traces here. Gateways use this to avoid counting tokens twice.
   */
  readonly deferredTraces?: readonly string[];
  /** Present with `sources=true`. Null if there are too many to list. */
  readonly sources?: UsageSources | null;
  /** Set by a gateway if calls of traces that are split over cells may be missing or counted twice. */
  readonly approximate?: true;
  /** The totals across all values. */
  readonly overTime: UsageSeries;
  /** The numbers cover all calls since this time, in nanoseconds. Null if they cover the whole requested range. */
  readonly searchedTo: string | null;
  /** True if some values were omitted. */
  readonly more?: true;
}

/** The traces and model responses that a usage report depends on. */
export interface UsageSources {
  readonly traceIds: readonly string[];
  readonly responses: readonly { readonly id: string; readonly spanName: string; readonly traceId: string }[];
}

/**
 * A model's prices per token, in US dollars: `read` for input, `cached` for input that the provider served from its
 * cache, and `written` for output.
 */
export interface Price {
  readonly read: number;
  readonly cached: number;
  readonly written: number;
}

/** The response to `GET /api/v1/prices`. Models without a price are omitted. */
export interface PricesResponse {
  readonly prices: readonly (Price & {
    readonly model: string;
    /** With `provider`: all rates of the model, by their names in the price file. */
    readonly rates?: Readonly<Record<string, number>>;
  })[];
}

/** The baseline durations of one operation in `GET /api/v1/usual`. */
export interface OperationBaseline {
  readonly service: string;
  readonly name: string;
  readonly kind: string;
  /** The destination of the calls, or the source of the messages. Empty if there is none or no attribute names it. */
  readonly to: string;
  readonly calls: number;
  /** The durations of the calls, in the log-linear buckets of duration-buckets.ts. */
  readonly fineDurations: DurationHistogram;
}

/** A service or one of its dependencies in `GET /api/v1/map`. */
export interface MapNode {
  readonly name: string;
  /** `outside` is an address whose calls no span answered, and that is not known to belong to one service. */
  readonly kind: 'service' | 'database' | 'messaging' | 'outside';
  /** For example `postgresql` or `kafka`. Only set for databases and brokers that are not named after it. */
  readonly system?: string;
  /** The number of calls that this service received from uninstrumented callers. */
  readonly otherCalls?: number;
}

export interface MapEdge {
  readonly from: string;
  readonly to: string;
  /** Matches exactly the counted spans, and with ` error` appended the failed ones. Absent if it would be too long. */
  readonly query?: string;
  readonly calls: number;
  readonly errors: number;
  /** `[k]` counts durations in (2^(k-1), 2^k] ns, and `[0]` those up to 1 ns. */
  readonly durations: readonly number[];
  /** The same durations at a finer resolution, with their maximum. */
  readonly fineDurations: DurationHistogram;
}

/** The accuracy of a count: exact (`all`), or between two bounds. */
export type CountAccuracy = 'all' | { readonly atLeast: number; readonly atMost: number };

/** A group of spans in `GET /api/v1/groups`. */
export interface GroupStatistics {
  /** A query that matches exactly this group, or null if it would be too long. */
  readonly query: string | null;
  /** One value per time step. */
  readonly calls: readonly number[];
  readonly errors: readonly number[];
  readonly longestNs: number;
  readonly p50Ns: number | null;
  readonly p95Ns: number | null;
  readonly fineDurations: DurationHistogram;
}

/** The response to `GET /api/v1/groups`. */
export interface GroupsResponse {
  readonly fromMs: number;
  readonly stepMs: number;
  /** Sorted by size, descending. */
  readonly groups: readonly (GroupStatistics & { readonly value: string })[];
  /** `others` combines all remaining values, and `without` holds the spans that lack the attribute. Null if empty. */
  readonly others: GroupStatistics | null;
  readonly without: GroupStatistics | null;
  readonly counted: CountAccuracy;
  /** The numbers cover all spans since this time, in Unix milliseconds. Null if they cover the whole range. */
  readonly summarisedFrom: number | null;
  /** True if a group may contain more spans than reported. */
  readonly more?: true;
}

/**
 * An alternative explanation of a detected change: an attribute or a calling service that most of the affected calls
 * share. Exactly one of the two is set.
 */
export interface ChangeAlternative {
  readonly attribute: { readonly key: string; readonly value: string } | null;
  readonly caller: string | null;
  /**
   * `of` is the number of calls with this property that the node examined during the change. `spans` is how many of
   * them failed or were slow.
   */
  readonly spans: number;
  readonly of: number;
  /** The typical duration of the calls with this property. */
  readonly tookMs: number;
}

/** The rise of the p50 latency or, if only the slowest calls are affected, of the p95. */
export interface LatencyChange {
  readonly percentile: 50 | 95;
  /** That percentile during the change. `usualMs` is its baseline. */
  readonly ms: number;
  readonly usualMs: number;
}

/**
 * An item in `GET /api/v1/changes`: calls that fail more often, take longer or occur more often than their baseline.
 */
export interface DetectedChange {
  readonly kind: 'failed' | 'slow' | 'calls';
  /** The tenant that stores the spans (docs/tenants.md), not an attribute such as `tenant.id`. Absent for `default`. */
  readonly tenant?: string;
  readonly service: string;
  /** Null if the change affects all operations that the service handles. */
  readonly operation: string | null;
  /** The destination of outgoing calls, or null for incoming calls. */
  readonly to: string | null;
  /** The attribute to which the change is confined, or null if it affects all calls. */
  readonly attribute: { readonly key: string; readonly value: string } | null;
  /** The interval in which the change began, in milliseconds since the Unix epoch. */
  readonly sinceMs: readonly [number, number];
  /**
   * When the change ended, or null if no recovery has been confirmed. If null, `time.to` is when the change was last
   * observed, and a recent `time.to` means that the change is ongoing.
   */
  readonly untilMs: number | null;
  /** The interval in which the change ended. Absent if `untilMs` is null, or in an event that an older release stored. */
  readonly untilRangeMs?: readonly [number, number];
  /**
   * `q` is a query for the affected spans within `time`: the failed ones, the slow ones, or all calls, depending on
   * `kind`. `spans` is their number, the numerator of the change's ratio.
   */
  readonly q: string;
  readonly time: { readonly from: string; readonly to: string };
  readonly spans: number;
  /**
   * `qOf` is a query for the ratio's denominator within `time`: all calls or, if `kind` is `calls`, the requests that
   * made them. `of` is their number.
   */
  readonly qOf: string;
  readonly of: number;
  /** The accuracy of `spans` and `of`. Events stored before release 1.1.0 can have the sampled fraction instead. */
  readonly counted: CountAccuracy | { readonly share: number };
  /** The baseline: the fraction of calls that failed or were slow, or the number of calls per request. */
  readonly usual: number;
  /** The counts behind `usual`, from before the change. Absent from events that an older release stored. */
  readonly baseline?: Pick<DetectedChange, 'q' | 'qOf' | 'time' | 'spans' | 'of'>;
  /** Present if `kind` is `slow`, except in events that an older release stored. */
  readonly latency?: LatencyChange;
  /** The geometric mean duration of the calls, from a sample unless `kind` is `slow`. `usualMs` is its baseline. */
  readonly tookMs: number;
  readonly usualMs: number;
  /** Other properties that single out the same calls. Absent from events that an older release stored. */
  readonly alternatives?: readonly ChangeAlternative[];
  /** The entry points of the affected traces, taken from a sample, most frequent first. */
  readonly affects?: readonly { readonly service: string; readonly operation: string }[];
}

export interface ChangesResponse {
  /** Ongoing changes come first. */
  readonly changes: readonly DetectedChange[];
  /** The analyzed time range in milliseconds since the Unix epoch, or null if nothing has been analyzed yet. */
  readonly looked: { readonly fromMs: number; readonly toMs: number } | null;
  /** True while the node is still scanning the last few hours. Retry in a few seconds. */
  readonly isReading: boolean;
  /** The fraction of spans that was sampled to detect changes. */
  readonly share: number;
  /** The number of suspected changes that are omitted because their calls could not be counted exactly. */
  readonly unconfirmed?: number;
}

/** docs/gaps.md explains each reason. Clients must accept reasons that they do not know. */
export type DeletionGapReason =
  | 'hashed-attribute'
  | 'hash-key'
  | 'removed-attribute'
  | 'masked-value'
  | 'pattern-limit'
  | 'json-string'
  | 'log-source'
  | 'absent-source'
  | 'undecided'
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
  | 'backup-not-searched'
  | 'other-tenants'
  | 'unknown-tenant'
  | 'cell';

/** A location that a deletion does not reach, or a reason why it may miss a match. */
export interface DeletionGap {
  readonly reason: DeletionGapReason;
  /** Whether a match may remain readable in the cluster, its archive or a known backup. */
  readonly mayRemainReadable: boolean;
  /** The nodes, archive files, attributes or tenants concerned. */
  readonly names: readonly string[];
  /** The cause and the remedy, in complete sentences. It never contains a value from the condition. */
  readonly message: string;
  /** Set only by a gateway with several cells. */
  readonly cell?: string;
  /** For `backup-not-searched`, the backup. A copy of it has the same ID, but may have another range. */
  readonly backup?: Pick<BackupStatus, 'id' | 'first' | 'last'>;
}

/** A backup, as of its latest recorded report. See `KnownBackup`. */
export interface BackupStatus {
  readonly id: string;
  /** Absent unless the client is an unrestricted administrator. A bucket has no `host`. */
  readonly destination?: string;
  readonly host?: string;
  readonly first: number;
  readonly last: number;
  readonly startMs: number;
  readonly endMs: number;
  readonly purgedDeletion: number;
  readonly gaps: number;
  readonly isDiscontinued: boolean;
  readonly index: number;
  readonly atMs: number;
  /** Whether it holds entries that are in neither the log nor the archive. */
  readonly needsSearch: boolean;
}

export interface BackupPurgeStatus extends Pick<BackupStatus, 'id' | 'destination' | 'host'> {
  readonly isPurged: boolean;
}

/** Whether a deletion reached every match. */
export interface DeletionCoverage {
  /** True if no gap has `mayRemainReadable`. */
  readonly complete: boolean;
  readonly gaps: readonly DeletionGap[];
  /** The tenants that were searched. Absent if the server has no tenants. */
  readonly tenants?: readonly string[];
}

/** The routes derive `complete` from the gaps, so the results of a backend lack it. */
type ReportedCoverage = Omit<DeletionCoverage, 'complete'> & Partial<Pick<DeletionCoverage, 'complete'>>;

/** The response of `GET /api/v1/tenants/stored`. Its gaps can hide further tenants. */
export interface StoredTenants extends DeletionCoverage {
  readonly tenants: readonly string[];
}

/** The response to `POST /api/v1/deletions`. */
export interface DeletionResult extends Deletion, ReportedCoverage {
  /** For a deletion by ID, whether the trace had spans or log records. */
  readonly found?: boolean;
}

/** The result of a dry run of a deletion. */
export interface DeletionPreview extends ReportedCoverage {
  readonly traces: number;
  /** The total number of spans in those traces. */
  readonly spans: number;
  /** The number of spans that match the condition. */
  readonly matching: number;
  /** Nodes in AP mode that have unreplicated spans, which were not searched. */
  readonly uncopied: readonly string[];
  /** Set by a gateway if some cells have not recorded an earlier deletion. The next deletion completes it. */
  readonly unfinished?: {
    readonly traces: number;
    readonly cells: readonly string[];
    /**
     * The trace count that confirms a retry of the newest unfinished deletion: the size of the union of that deletion's
     * traces and the current matches.
     */
    readonly confirm: number;
  };
}

/**
 * One NDJSON line of `POST /api/v1/deletions/found`, with more trace IDs and the running totals. The last line has no
 * trace IDs, and equals the plain JSON response.
 */
export interface DeletionPreviewChunk extends DeletionPreview {
  readonly traceIds: readonly string[];
  /** Every trace with a matching span newer than this time has been found. Null once the search is complete. */
  readonly searchedTo: string | null;
}

/** A deletion and its progress. `deletion` is its ID, and `traces` and `spans` are counts. */
export interface Deletion {
  readonly deletion: number;
  /** Absent for the default tenant. */
  readonly tenant?: string;
  /** Set only by a gateway with several cells, each of which numbers its deletions independently. */
  readonly cell?: string;
  readonly traces: number;
  readonly spans: number;
  readonly ticket: string | null;
  /** The requester, or null if authentication was not required. */
  readonly by: string | null;
  /** The time since which reads no longer return the traces. */
  readonly atMs: number;
  readonly nodes: readonly NodePurgeStatus[];
  /** Null if the traces were never archived. */
  readonly archive: ArchivePurgeStatus | null;
  /** The known backups. */
  readonly backups: readonly BackupPurgeStatus[];
}

export interface ArchivePurgeStatus {
  readonly files: number;
  /** The number of files that have yet to be rewritten. */
  readonly left: number;
  /** When the purge finished, or null if it has not. */
  readonly sinceMs: number | null;
  /** The error of the last attempt, or null if this node has not seen it fail. */
  readonly failure: string | null;
}

/** Whether a node has purged the deleted traces from its disk. */
export interface NodePurgeStatus {
  readonly id: string;
  /**
   * `clean` means that the purge is complete, and `cleaning` that it is in progress. `away` means that the node is
   * disconnected and still has the traces.
   */
  readonly state: 'clean' | 'cleaning' | 'away';
  /** When the purge finished, or null if it is unfinished or the time is unknown. */
  readonly sinceMs: number | null;
}

/** The response of `GET /api/v1/team-settings`. */
export interface TeamSettings {
  readonly logUrlTemplate: string | null;
  readonly searches: readonly { readonly name: string; readonly query: string }[];
  /** Absent if there are none. */
  readonly charts?: readonly TeamChart[];
}

export interface TeamChart {
  readonly name: string;
  /** The query string of `/ui/explore`, without its question mark. */
  readonly parameters: string;
}

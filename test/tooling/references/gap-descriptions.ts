/** The meaning and remedy of every gap. The tables are keyed by the gap types, so a new gap does not compile without an entry. */
import type { DeletionGapReason } from '../../../src/common/api-types.ts';
import type { Gap, NotSearchedReason } from '../../../src/common/gaps.ts';

/** What the reader must do about a gap. */
export type GapAction = 'retry' | 'change' | 'repair' | 'accept';

export interface GapDescription {
  readonly action: GapAction;
  readonly meaning: string;
  readonly remedy: string;
}

export interface ReadGapDescription<Example extends Gap = Gap> extends GapDescription {
  readonly title: string;
  /** The gap from which the headers, errors and exit code are computed. */
  readonly example: Example;
  /** The interfaces in which the gap does not occur. */
  readonly absentFrom?: readonly ('lookups' | 'cli')[];
}

type ReadGapDescriptions = {
  readonly [Kind in Exclude<Gap['kind'], 'not-searched'>]: ReadGapDescription<Extract<Gap, { kind: Kind }>>;
} & { readonly [Reason in NotSearchedReason]: ReadGapDescription<{ kind: 'not-searched'; reason: Reason }> };

export const readGapDescriptions: ReadGapDescriptions = {
  'more-pages': {
    action: 'change',
    title: 'More pages',
    example: { kind: 'more-pages' },
    absentFrom: ['lookups', 'cli'],
    meaning: 'The trace is too large for one response, or a search has another page.',
    remedy:
      'Follow the [`Link` header](http.md#look-up-a-trace) of a trace, or the `next` cursor of a search. The Tempo API has no pages, so open the trace in the web UI instead.',
  },
  expired: {
    action: 'accept',
    title: 'Expired',
    example: { kind: 'expired' },
    meaning:
      '[Retention](retention.md) has deleted earlier spans of the trace or, for a search, list or statistic, part of the time range. With the archive, this includes spans that were never archived, and spans that expired under the `--archive-keep` rule of any service or tenant, unless the query selects only traces that are [still kept](retention.md#report-on-archived-traces).',
    remedy:
      'A retry does not help. If the header also has `expired; archived=true`, the read has covered only the log, because of `archive=false` or because the route [never reads the archive](retention.md#read-archived-traces), which has spans of the range. Its parameters `logFromMs` and, if present, `logToMs` give the range that the log covers. If it has `expired; undecided=true`, a gateway has omitted stored traces from a [negated query](cells.md#joins-across-cells): start the time range later, or query each cell.',
  },
  'expiry-unknown': {
    action: 'retry',
    title: 'Possibly expired',
    example: { kind: 'expiry-unknown' },
    meaning:
      'A node that has joined or rebuilt its index cannot rule out yet that the trace is [partly expired](retention.md#partly-expired-traces).',
    remedy: 'Retry when all nodes are reachable.',
  },
  lost: {
    action: 'accept',
    title: 'Lost archive file',
    example: { kind: 'lost' },
    meaning:
      'Spans may have been in an archive file that an operator [accepted as lost](commands.md#quorate-archive-accept).',
    remedy: 'None. The loss is permanent.',
  },
  'archive-unreachable': {
    action: 'retry',
    title: 'Unreachable archive',
    example: { kind: 'archive-unreachable' },
    meaning: 'The archive as a whole could not be read.',
    remedy: 'Retry later. If the gap persists, check the archive with `quorate archive`.',
  },
  'faulty-file': {
    action: 'repair',
    title: 'Faulty archive file',
    example: { kind: 'faulty-file', fault: { name: 'FILE', problem: 'corrupt', reason: '' } },
    meaning:
      'An archive file that may contain more spans is corrupt, missing or otherwise unreadable. The header lists up to five files. If no span of the trace is readable, the response is 503, and `error.skippedFiles` lists the files.',
    remedy: '[Repair or accept the file](archive-reference.md#repair-or-accept-a-file).',
  },
  'cell-unreachable': {
    action: 'retry',
    title: 'Unreachable cell',
    example: { kind: 'cell-unreachable', cell: 'CELL' },
    meaning: 'A gateway served a stale read without the data of this [cell](cells.md).',
    remedy: 'Retry when the cell is reachable.',
  },
  'cell-gone': {
    action: 'repair',
    title: 'Gone cell',
    example: { kind: 'cell-gone', cell: 'CELL' },
    meaning:
      'A gateway skipped this [cell](cells.md), because its state is `gone`. Every read reports it, at any consistency level.',
    remedy:
      'Set the state to `read` when the cell is back, or remove the cell from the cells file if its data no longer exists.',
  },
  unreplicated: {
    action: 'retry',
    title: 'Unreplicated spans',
    example: { kind: 'unreplicated', member: 'NODE' },
    meaning:
      'The named node may have acknowledged spans in [`ap` mode](modes.md) that the read did not cover. That can happen after a switch to `cp` mode, or in `ap` mode if a [gateway](gateway.md) could not query the node.',
    remedy: 'Retry when the node has reconnected and replicated its spans.',
  },
  'records-omitted': {
    action: 'change',
    title: 'Too many log records',
    example: { kind: 'records-omitted' },
    absentFrom: ['cli'],
    meaning:
      'The trace has more log records than can be joined to its spans ([`joinedRecordBytesMax`](limits.md)), so the later ones are omitted.',
    remedy: 'Read the spans from `/api/v1/traces/TRACE_ID`, and the records from `/api/v1/traces/TRACE_ID/logs`.',
  },
  'split-traces': {
    action: 'change',
    title: 'Calls between cells',
    example: { kind: 'split-traces' },
    absentFrom: ['lookups'],
    meaning:
      'The service map of a gateway may lack calls whose two spans are in different [cells](cells.md#split-traces), show them as unanswered, or count a span that two cells have twice.',
    remedy: 'Narrow the time range.',
  },
  'split-records': {
    action: 'change',
    title: 'Log records in another cell',
    example: { kind: 'split-records' },
    absentFrom: ['lookups'],
    meaning:
      'A count, aggregation or metric through a gateway depends on log records that may be in another [cell](cells.md) than their spans.',
    remedy: 'Narrow the time range.',
  },
  disputed: {
    action: 'change',
    title: 'Disputed amount',
    example: { kind: 'disputed', trace: '4bf92f3577b34da6a3ce929d0e0e4736' },
    absentFrom: ['lookups'],
    meaning:
      'Finished [versions of a span](explore.md#spans-that-were-sent-more-than-once) disagree on an amount that an aggregation or a tabular export reads. Only one version counts. The gap names one such trace, and there may be more.',
    remedy: 'Look the trace up to see every version, and exclude it with `-trace:TRACE_ID`.',
  },
  search: {
    action: 'change',
    title: 'Search timeout',
    example: { kind: 'not-searched', reason: 'search' },
    absentFrom: ['lookups', 'cli'],
    meaning:
      'A search that cannot be continued, such as one with `order=longest` or in the [Jaeger and Zipkin APIs](integrations.md), timed out, so more traces may match.',
    remedy: 'Narrow the time range.',
  },
  limit: {
    action: 'change',
    title: 'Truncated list',
    example: { kind: 'not-searched', reason: 'limit' },
    absentFrom: ['lookups'],
    meaning: 'A list, statistic or metric has more items or series than the response contains.',
    remedy: 'Raise the limit or add a filter, if the route accepts one.',
  },
  sample: {
    action: 'change',
    title: 'Sample',
    example: { kind: 'not-searched', reason: 'sample' },
    absentFrom: ['lookups'],
    meaning:
      'A list, statistic or metric is based on a sample of the spans, or a [TraceQL search](grafana.md#related-spans) of the archive tested only some of the traces that reach beyond its range.',
    remedy: 'Narrow the time range, if the route accepts one.',
  },
  time: {
    action: 'change',
    title: 'Recent spans only',
    example: { kind: 'not-searched', reason: 'time' },
    absentFrom: ['lookups'],
    meaning:
      'An [aggregation](explore.md), a statistic, or a query in the Jaeger, Zipkin or Tempo API, covers only the most recent spans, usually because it timed out.',
    remedy: 'Add a [`timeout`](explore.md#wait-for-a-result) or narrow the time range, if the route accepts either.',
  },
  unrecognized: {
    action: 'accept',
    title: 'Any other kind',
    example: { kind: 'unrecognized', item: 'KIND' },
    meaning: 'Later releases may add kinds. Treat the result as incomplete, as gateways and commands do.',
    remedy: 'See the manual of the release that the nodes run.',
  },
};

export const deletionGapDescriptions: Readonly<Record<DeletionGapReason, GapDescription>> = {
  'absent-source': {
    action: 'change',
    meaning:
      'The condition names a tenant, service or writer from which the `--auth` file admits no spans, or log records that `--logs` drops, and no such data is stored.',
    remedy: 'Check the spelling and the tenant. If they are right, there is nothing to delete.',
  },
  'archive-not-adopted': {
    action: 'repair',
    meaning:
      "A recovered or restored cluster has not fully [taken over its archive](backup.md#6-take-over-the-archive). The files are not rewritten, and those that are newer than the cluster's Raft log are not searched.",
    remedy:
      'Run `quorate archive take-over`, then repeat the deletion. If the take-over cannot adopt some files, repair or remove them, and run it again.',
  },
  'archive-stopped': {
    action: 'repair',
    meaning: 'After `quorate archive stop`, the archive is neither searched nor rewritten.',
    remedy: 'Start the nodes with `--archive` and repeat the deletion, or remove the files yourself.',
  },
  'archive-unreadable': {
    action: 'repair',
    meaning:
      'An archive file is corrupt, truncated, missing or in cold storage. It is skipped, and the other files are processed.\n\nThe search does not read a file whose spans are still in the Raft log, so it reports such a file only if the node already knows that it is unreadable. Otherwise, `quorate deletions` reports the file later, when its rewrite fails.',
    remedy: '[Restore the file](archive-reference.md#repair-or-accept-a-file), then repeat the deletion.',
  },
  backups: {
    action: 'repair',
    meaning:
      'Each [backup](backup.md) keeps the deleted traces until its next run. The cluster cannot account for a backup that has not reported to it.',
    remedy:
      'Run `quorate backup` for each backup, unless `--every` does so automatically. Search a backup that `quorate cluster status` does not list with `--backup`.',
  },
  'backup-not-searched': {
    action: 'change',
    meaning:
      'A [known backup](backup.md#known-backups) holds entries that are in neither the Raft log nor the archive, or a file of a searched backup is damaged.',
    remedy:
      'Repeat the deletion with [`--backup`](deletion.md#traces-that-remain-only-in-a-backup). If the backup no longer exists, run `quorate backup forget`.',
  },
  cell: {
    action: 'repair',
    meaning: 'A gateway applies a deletion to every [cell](cells.md), but the deletion is incomplete in this one.',
    remedy: 'Resolve the cause that the message gives, then repeat the deletion through the gateway.',
  },
  expired: {
    action: 'change',
    meaning:
      'Spans in the time range may have expired. A trace is not found if all of its matching spans have expired.',
    remedy: 'Select the rest of such a trace by another attribute or by its ID.',
  },
  'hash-key': {
    action: 'accept',
    meaning:
      'The condition uses `=` or `!=` on an attribute of `--redact-hash`, so the search matched both the value and its hash.',
    remedy: 'None is needed.',
  },
  'hashed-attribute': {
    action: 'change',
    meaning: [
      'The condition cannot be evaluated on a value that `--redact-hash` has hashed, so the trace is not deleted. There are three causes:\n',
      "- The test is a pattern, prefix, comparison, `text:`, `to:`, or an unquoted number such as `007` or `1.50`. If the hex digits of a span's hash could satisfy the test by chance, the span is not selected, even if another of its values matches. A broad pattern such as `*=/\\d+/`, or a `text:` value of fewer than three hex digits, could match any hash, so it selects no span that has a hashed value.",
      '- The value was hashed with a key that the node does not have, or a map was replaced by a single hash.',
      '- The value looks like a hash, but arrived without a [redaction stamp](deletion.md#why-a-match-can-be-missed), because it came from another program or format, or predates stamps. If it was hashed again, the result of the test is unknown unless it matches. Otherwise, `=` and `!=` treat it as a plain value, and report the gap if a scan of the newest spans finds such a value within 4 seconds.',
    ].join('\n'),
    remedy:
      'Use `key="exact value"`. If the key has changed, repeat the deletion on a node with the old `--redact-key-file`. Otherwise, select the traces by another attribute.',
  },
  'json-string': {
    action: 'change',
    meaning: 'A trace that the condition does not select has its key and value inside a JSON string.',
    remedy: 'Repeat the deletion with the condition in the message, which matches the JSON text.',
  },
  'log-source': {
    action: 'change',
    meaning:
      'A trace matches only by the resource or scope of a [log record](logs.md#search-records). A search does not test those, so the trace is not deleted.',
    remedy: 'Repeat the deletion with `--log-sources`, or with `?logSources=true` in the API.',
  },
  'masked-value': {
    action: 'change',
    meaning:
      '`--redact-cards` may have masked a value that the condition would match. This applies to card numbers, comparisons, patterns that can match a digit, and prefixes or `text:` values that could overlap a card number.',
    remedy: 'The rest of the trace is still stored. Select it by another attribute or by its ID.',
  },
  'node-behind': {
    action: 'retry',
    meaning:
      'A connected node has not applied the deletion after 7 seconds. Stale reads on that node return the traces until it catches up.',
    remedy: 'Run `quorate deletions` until the node has applied the deletion.',
  },
  'node-down': {
    action: 'repair',
    meaning:
      'A node is down or partitioned. In `cp` mode, every span that it has acknowledged is also stored on other nodes, so the search misses nothing. The gap does not change the exit code, although **stale reads on that node can return the traces** until it reconnects.',
    remedy: 'Reconnect the node, which then applies the deletion. If you remove the node instead, erase its disk.',
  },
  'other-tenants': {
    action: 'change',
    meaning:
      'The list of [tenants](tenants.md) that `--all-tenants` and `quorate tenants` use is incomplete: a gateway grants the token `*`, but the nodes restrict it to listed tenants. With `--backup`, a backup has matches in a tenant that was not selected.',
    remedy:
      "Use `--all-tenants`, or select a tenant with `--tenant` or the `X-Scope-OrgID` header. `--tenant default` limits the deletion deliberately. If the nodes restrict the token, select a tenant, or grant it `*` in the nodes' `--auth` file.",
  },
  'pattern-limit': {
    action: 'change',
    meaning:
      'The search encountered a value that is too long for a complex pattern, and matched only its start. A pattern is complex if it uses `{n}`, or has more than 12 wildcards, classes and alternatives in total. A deletion examines up to 256 KiB of each value, or less if the pattern is large.',
    remedy:
      'Simplify the pattern. A simple pattern is matched against the entire value. Alternatively, find the traces with a search, which has no such limit, and delete them by ID.',
  },
  'removed-attribute': {
    action: 'change',
    meaning:
      '`--redact` or `--redact-prompts` may have removed data that the condition refers to. This includes an entry at any depth of a map or array. `text:`, `said:` and `*=` refer to all attributes.',
    remedy: 'The rest of the trace is still stored. Select it by another attribute or by its ID.',
  },
  'stale-read': {
    action: 'retry',
    meaning:
      'The node is in `ap` mode and cannot reach a leader, so its Raft log may be out of date. In `cp` mode, the request fails with 503 instead.',
    remedy: 'Repeat the deletion once the cluster has a quorum.',
  },
  'time-range': {
    action: 'change',
    meaning: 'Because of `--from`, `--to` or `last:`, only spans that started in that range count as matches.',
    remedy: 'To search all spans, omit the range.',
  },
  'uncopied-spans': {
    action: 'retry',
    meaning:
      'A node may have unreplicated spans, which are not searched. In [`ap` mode](modes.md), this is any node that is down, is partitioned, or has not replicated its acknowledged spans within 5 seconds. After a switch to `cp` mode, it is any node that still has unreplicated spans.',
    remedy:
      'Repeat the `--where` deletion once every node is connected and has replicated its spans. Deleting by ID does cover these spans, and exits with code 0.',
  },
  undecided: {
    action: 'change',
    meaning:
      'Part of a trace has expired, and could change whether the trace matches a condition such as `!{error}` or `trace<1s`. A search omits the trace, and it is not deleted. Neither is a trace that matches only by the status, the duration or a negated test of a [superseded version](explore.md#spans-that-were-sent-more-than-once) of a span, although a search lists it.',
    remedy: 'Delete the trace by its ID, or by a condition that tests only stored values, such as `user.id=4711`.',
  },
  'unknown-tenant': {
    action: 'change',
    meaning:
      "The selected tenant has no data, has never deleted any spans, and is not named in the nodes' `--auth` file.",
    remedy: 'Check its name with `quorate tenants`.',
  },
};

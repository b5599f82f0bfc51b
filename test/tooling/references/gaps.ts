/** Renders docs/gaps.md. Items, errors and exit codes come from the functions that report the gaps. */
import { toGapError } from '../../../src/api/query/gap-responses.ts';
import { isFailureGap } from '../../../src/cli/output/gap-report.ts';
import type { DeletionGapReason } from '../../../src/common/api-types.ts';
import { errorCodes } from '../../../src/common/errors.ts';
import { formatGapHeaders } from '../../../src/common/gap-encoding.ts';
import { createGap } from '../../../src/service/deletion/gaps.ts';
import {
  deletionGapDescriptions,
  type GapAction,
  type GapDescription,
  type ReadGapDescription,
  readGapDescriptions,
} from './gap-descriptions.ts';
import { formatCode, formatNotice, joinParagraphs, renderTable } from './markdown.ts';

const actionTitles: Readonly<Record<GapAction, string>> = {
  retry: 'Retry',
  change: 'Narrow or change the request',
  repair: 'Repair',
  accept: 'Accept',
};
const actions = Object.keys(actionTitles) as GapAction[];

export function renderGapsPage(): string {
  const readGaps: readonly ReadGapDescription[] = Object.values(readGapDescriptions);
  const readSections = actions.flatMap((action) => [
    `### ${actionTitles[action]}`,
    renderTable(
      ['Gap', 'Item in `Quorate-Gaps`', 'Meaning', 'Remedy'],
      readGaps
        .filter((gap) => gap.action === action)
        .map(({ title, example, meaning, remedy }) => [
          title,
          formatCode(formatGapHeaders([example])['quorate-gaps'] ?? ''),
          meaning,
          remedy,
        ]),
    ),
  ]);
  const reasons = Object.keys(deletionGapDescriptions) as DeletionGapReason[];
  const deletionRows = actions.map((action) => [
    actionTitles[action],
    ...[true, false].map((mayRemainReadable) =>
      reasons
        .filter((reason) => deletionGapDescriptions[reason].action === action)
        .filter((reason) => createGap(reason, [], '').mayRemainReadable === mayRemainReadable)
        .map((reason) => `[${formatCode(reason)}](#${reason})`)
        .join(', '),
    ),
  ]);
  return `${formatNotice('the gap types in src/ and test/tooling/references/gap-descriptions.ts')}

# Incomplete results

A *gap* is a reason why a [read](#read-gaps) may lack data, or why a [deletion](#deletion-gaps) may have missed a trace. For example, part of the time range has expired, or the query timed out. Quorate then returns the partial result, and reports the gap. A result without gaps can still be [approximate](#accuracy-of-counts).

## Check a read

A command prints a warning for each gap. It exits with code 1 for most, such as a timeout, but with [code 0 for some](#how-each-protocol-reports-a-gap), such as expired or unreplicated spans. [Exports to a file](#incomplete-exports) are stricter.

Over HTTP, a response with status 200 can be incomplete, and a trace that is not found can be in a gap. In every HTTP API, a read of spans may lack data if the response has the header \`Quorate-Gaps\`.

\`\`\`sh
curl -fsS -D headers.txt -o result.json 'http://localhost:4318/api/v1/aggregate?measure=count&from=now-7d&timeout=4m'
if grep -i '^quorate-gaps:' headers.txt; then echo 'the result is incomplete'; fi
\`\`\`

\`\`\`text
quorate-gaps: expired, not-searched; reason=time
the result is incomplete
\`\`\`

Items are separated by commas. Each is a [kind](#read-gaps), followed by its parameters, whose values are percent-encoded.

A stream can encounter a gap after it has sent its headers. For NDJSON, check the field \`gaps\` of the last line instead, and for \`/api/v1/turns\`, that of the body. It lists all items, and is absent if there are none:

\`\`\`json
{"searchedTo":null,"next":null,"truncated":false,"gaps":["archive-unreachable"]}
\`\`\`

A paginated result is incomplete if any of its pages reports a gap other than \`more-pages\`.

## Partial results in the web UI

Charts and the heatmap hatch the time that was not fully searched. The heatmap, *Services*, *Exceptions* and *Agents* read only the log, so they also hatch the time that is only in the archive. In a partial result, the totals of *Services* and *Exceptions* are lower bounds, and *Explore* shows no changes from an earlier period. The *Map* may lack calls and failures, and an attribute comparison without findings is inconclusive. Both give the size of their sample.

## Incomplete aggregations

An [aggregation](explore.md) never samples. If it has a gap, it returns what it has counted. One that times out covers the newest part of its range, so [give it more time](explore.md#wait-for-a-result) or narrow the range.

In the HTTP response, \`isComplete\` is then false, \`warnings\` gives the reasons, and \`notSearched\` lists the affected time ranges. In those ranges, an empty step is null instead of zero.

### Incomplete joins

An aggregation with [conditions on whole traces](search.md#trace-conditions), such as \`{service:billing} !{service:ledger}\`, counts only the traces that are proven to match:

| Situation | Result |
| --- | --- |
| The query times out. | It names the time that is incomplete. A query with \`timeout\` reserves no time for a partial result, which can therefore be empty. |
| Some spans of a trace have expired, and could decide whether it matches. | The trace is omitted, and the result has the gap \`expired\`. |
| The first group matches more than about 1.5 million traces, or 500,000 through a gateway with cells. | A query with \`timeout\` repeats its scans for up to 32 hash partitions of the trace IDs, and is rejected if it needs more. Any other query covers only the newest traces, and names the time that is incomplete. |

An HTTP request without \`timeout\` can miss one \`expired\` gap, in traces that last for more than an hour. Suppose that you count \`{service:billing} {service:fraud error}\` from 10:00, and that spans before 09:00 have expired. One trace had its fraud error at 08:55, and its billing span at 10:30. If fraud errors are rare, the join starts from those that are still stored. It omits that trace without reporting it. Add \`timeout\` to get the gap.

## Incomplete exports

A [file of spans or groups](explore.md#export-spans), as written by \`quorate trace export\` or \`quorate trace aggregate --all\`, is incomplete if the export is interrupted or has a gap. If spans of the range are in neither the log nor the [archive](retention.md#report-on-archived-traces), or \`archive=false\` has skipped them, an export with a start time is incomplete. One without a start time has only a warning.

| Client | An incomplete export |
| --- | --- |
| CLI | Exits with code 1. With \`--output\`, the data stays in \`FILE.incomplete\`, and \`FILE\` is not touched. |
| Web UI | After an interruption, saves nothing. After a gap, the file name ends in \`incomplete\`, and the last line gives the reason. |
| HTTP | Aborts the connection, so that \`curl\` fails. |
| HTTP/1.0 | Responds with an error instead of the file. |

The data then ends with a line that starts with \`"INCOMPLETE EXPORT:\`, and that is valid neither as CSV nor as JSON. In xlsx, that is the last row. A process that is killed cannot write that line, so prefer \`--output\` to a redirection.

## Read gaps

${joinParagraphs(readSections)}

## How each protocol reports a gap

All HTTP APIs set \`Quorate-Gaps\`, and Jaeger's gRPC searches and lists send it as metadata. Because clients rarely show headers, Jaeger v1 also adds a warning to the trace, Tempo v2 sets the status \`PARTIAL\`, and [MCP tools](tools.md) add a note. Zipkin, Jaeger v3 and Jaeger gRPC cannot mark a trace as partial, so a lookup adds a warning to a span, or fails.

Jaeger and Zipkin responses have no closing field, so a gap that they encounter after the headers appears only as that warning or error. Event streams never end, so their headers describe the time of the request. Requests for the state of a single cluster, such as its status or alerts, report [other cells](cells.md) in \`Quorate-Skipped-Cells\` instead.

A search also lists every faulty archive file in \`skippedFiles\`. The header \`Quorate-Unsettled\` and the search field \`expired\` only repeat a gap, and the next release may remove them.

${renderTable(['Gap', 'Lookup in Zipkin, Jaeger v3 or gRPC', 'Exit code'], readGaps.map(toProtocolRow))}

## Accuracy of counts

A count that may include [resent spans](integrations.md#duplicate-exports) lacks no data, so it has no gap, and a command exits with code 0. These fields and headers mark such a count, or describe a gap:

| Field or header | In | Meaning |
| --- | --- | --- |
| \`counted\` | [Statistics](http.md#statistics) | \`"all"\` if the counts are exact. \`{"atLeast", "atMost"}\` if only bounds are known, for example because of resent spans. |
| \`more\` | Statistics | A list has more items than the response contains. On the service map, it can also mean that a trace is too large to be joined as a whole, so that some of its calls are missing or miscounted. |
| \`summarisedFrom\` (in ms), \`searchedTo\` (in ns) | Statistics | The time from which the results are complete, or \`null\` if they are complete for the whole time range. |
| \`isApproximate\` | Each measure of an aggregation | The value is [estimated](explore.md#measures) or [uncertain](explore.md#uncertain-values), or may include resent spans. |
| \`Quorate-Repeated\` | The metrics of the [Tempo](grafana.md) and [Jaeger](integrations.md#jaeger) APIs | The number of spans that may have been counted twice. |
| \`Quorate-More: series\` | TraceQL's \`compare()\` | Values were omitted because of a [limit](grafana.md#partial-and-estimated-results). The response also has the gap \`not-searched; reason=limit\`. |

## Deletion gaps

A [deletion](deletion.md) removes every matching trace that it finds, and lists its gaps in the response field \`gaps\`. If any of them has \`mayRemainReadable\`, a match may remain readable in the cluster, its archive or a known backup. The field \`complete\` is then false, and \`quorate trace delete\` exits with code 1. Clients must accept reasons that they do not know.

Such a gap is printed as \`Incomplete:\`. The others are printed as \`Note:\` or \`Warning:\`, and leave the exit code at 0.

${renderTable(['Action', 'A match may remain readable', 'Notes and warnings'], deletionRows)}

${joinParagraphs(reasons.map((reason) => renderDeletionGap(reason, deletionGapDescriptions[reason])))}
`;
}

function toProtocolRow({ title, example, absentFrom = [] }: ReadGapDescription): string[] {
  const error = toGapError([example]);
  const lookupResult = error === null ? 'Warning' : `Error (${errorCodes[error.code].http})`;
  return [
    title,
    absentFrom.includes('lookups') ? '' : lookupResult,
    absentFrom.includes('cli') ? '' : String(Number(isFailureGap(example))),
  ];
}

const renderDeletionGap = (reason: DeletionGapReason, { meaning, remedy }: GapDescription): string =>
  `### ${reason}\n\n${meaning}\n\n**Remedy:** ${remedy}`;

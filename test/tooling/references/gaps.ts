/** Renders docs/gaps.md. Headers, fields, errors and exit codes come from the functions that report the gaps. */
import { toGapError } from '../../../src/api/query/gap-responses.ts';
import { isFailureGap } from '../../../src/cli/output/gap-report.ts';
import type { DeletionGapReason } from '../../../src/common/api-types.ts';
import { errorCodes } from '../../../src/common/errors.ts';
import { formatGapFields, formatGapHeaders } from '../../../src/common/gap-encoding.ts';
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

A *gap* is a reason why a [read](#read-gaps) may lack data, or why a [deletion](#deletion-gaps) may have missed a trace. This page explains how to detect one, and what to do about each kind. A result that lacks no data can still be [approximate](#accuracy-of-counts).

## Check a read

A response with status 200 can be incomplete, and a trace that is not found can be in a gap. One check covers every read of spans, in every HTTP API: the result may lack data if the response has the header \`Quorate-Gaps\`.

\`\`\`sh
curl -fsS -D headers.txt -o result.json 'http://localhost:4318/api/v1/aggregate?measure=count&from=now-7d&timeout=4m'
if grep -i '^quorate-gaps:' headers.txt; then echo 'the result is incomplete'; fi
\`\`\`

\`\`\`text
quorate-gaps: expired, cell-gone; cell=eu
the result is incomplete
\`\`\`

Items are separated by commas. Each is a kind, followed by its parameters, whose values are percent-encoded.

A stream can encounter a gap after it has sent its headers. For NDJSON, check the field \`gaps\` of the last line instead, and for \`/api/v1/turns\`, that of the body. It lists all items, and is absent if there are none:

\`\`\`json
{"searchedTo":null,"next":null,"truncated":false,"gaps":["cell-gone; cell=eu"]}
\`\`\`

A paginated result is incomplete if any of its pages reports a gap other than \`more-pages\`.

Commands print a warning for a gap. Most gaps also make them exit with code 1, but [some do not](#how-each-protocol-reports-a-gap), such as \`expired\`.

## Read gaps

${joinParagraphs(readSections)}

## How each protocol reports a gap

- All HTTP APIs set the headers below, and Jaeger's gRPC searches and lists send them as metadata.
- Releases up to 1.0.0 send neither \`Quorate-Gaps\` nor \`gaps\`. Their headers and fields are still sent, but do not distinguish all kinds. In a [search](http.md#search-for-traces) under \`/api/v1\`, \`Quorate-Partial\` omits expiry, timeouts and further pages.
- Statistics also describe their [accuracy](#accuracy-of-counts) in fields of their own.
- Jaeger and Zipkin responses have no closing field. A gap that they encounter after the headers appears only as the warning or error described below.
- Event streams never end, so their headers describe the time of the request.
- Requests for the state of a single cluster, such as its status or alerts, report [other cells](cells.md) in \`Quorate-Skipped-Cells\` instead.
- Clients rarely show headers, so Jaeger v1 adds a warning to the trace, Tempo v2 sets the status \`PARTIAL\`, and [MCP tools](tools.md) add a note.
- Zipkin, Jaeger v3 and Jaeger gRPC cannot mark a trace as partial. A lookup either adds a warning to a span, or fails.
- Commands such as \`quorate trace get\` print a warning, and exit with the code below.

${renderTable(['Gap', 'Other headers', 'Search fields', 'Lookup in Zipkin, Jaeger v3 or gRPC', 'Exit code'], readGaps.map(toProtocolRow))}

## Accuracy of counts

A count that may include [resent spans](otlp.md#duplicate-exports) lacks no data, so it has no gap. The following fields and headers mark such a count, or add detail to a gap.

| Field or header | In | Meaning |
| --- | --- | --- |
| \`counted\` | [Statistics](http.md#statistics) | \`"all"\` if the counts are exact. \`{"atLeast", "atMost"}\` if only bounds are known, for example because of resent spans. \`{"share"}\` if a cell of version 1.0.0 or older has estimated the counts from that fraction of the spans. |
| \`more\` | Statistics | A list has more items than the response contains. |
| \`summarisedFrom\` (in ms), \`searchedTo\` (in ns) | Statistics | The time from which the results are complete, or \`null\` if they are complete for the whole time range. |
| \`isComplete\` | [Aggregations](explore.md#http-api) | If it is false, \`warnings\` gives the reasons, and \`notSearched\` the affected time ranges, in which an empty step is null instead of zero. |
| \`isApproximate\` | Each measure of an aggregation | The value is [estimated](explore.md#measures) or [uncertain](explore.md#uncertain-values), or may include resent spans. |
| \`Quorate-Repeated\` | The metrics of the [Tempo](grafana.md) and [Jaeger](integrations.md#jaeger) APIs | The number of spans that may have been counted twice. |
| \`Quorate-More: series\` | TraceQL metrics | Series were omitted because of a [limit](grafana.md#partial-and-estimated-results). The response also has the gap \`not-searched; reason=limit\`. |

## Deletion gaps

A [deletion](deletion.md) removes every matching trace that it finds, and lists its gaps in the response field \`gaps\`. If any of them has \`mayRemainReadable\`, a match may remain readable in the cluster, its archive or a known backup. The field \`complete\` is then false, and \`quorate trace delete\` exits with code 1. Clients must accept reasons that they do not know.

Such a gap is printed as \`Incomplete:\`. The others are printed as \`Note:\` or \`Warning:\`, and leave the exit code at 0.

${renderTable(['Action', 'A match may remain readable', 'Notes and warnings'], deletionRows)}

${joinParagraphs(reasons.map((reason) => renderDeletionGap(reason, deletionGapDescriptions[reason])))}
`;
}

function toProtocolRow({ title, example, absentFrom = [] }: ReadGapDescription): string[] {
  const headers = Object.entries(formatGapHeaders([example]))
    .filter(([name]) => name !== 'quorate-gaps')
    .map(([name, value]) => `${name.replaceAll(/\b\w/g, (letter) => letter.toUpperCase())}: ${value}`);
  const error = toGapError([example]);
  const lookupResult = error === null ? 'Warning' : `Error (${errorCodes[error.code].http})`;
  return [
    title,
    headers.map(formatCode).join(', '),
    Object.keys(formatGapFields([example]))
      .map(formatCode)
      .join(', '),
    absentFrom.includes('lookups') ? '' : lookupResult,
    absentFrom.includes('cli') ? '' : String(Number(isFailureGap(example))),
  ];
}

const renderDeletionGap = (reason: DeletionGapReason, { meaning, remedy }: GapDescription): string =>
  `### ${reason}\n\n${meaning}\n\n**Remedy:** ${remedy}`;

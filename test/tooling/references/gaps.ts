/** Renders docs/gaps.md. Headers, fields, errors and exit codes come from the functions that report the gaps. */
import { toGapError } from '../../../src/api/query/gap-responses.ts';
import { isFailureGap } from '../../../src/cli/output/gap-report.ts';
import type { DeletionGapReason } from '../../../src/common/api-types.ts';
import { errorCodes } from '../../../src/common/errors.ts';
import { formatGapFields, formatGapHeaders } from '../../../src/common/gap-encoding.ts';
import { createGap } from '../../../src/service/deletion/gaps.ts';
import {
  deletionGapDescriptions,
  type GapDescription,
  type ReadGapDescription,
  readGapDescriptions,
} from './gap-descriptions.ts';
import { formatCode, formatNotice, joinParagraphs, renderTable } from './markdown.ts';

export function renderGapsPage(): string {
  const readGaps: readonly ReadGapDescription[] = Object.values(readGapDescriptions);
  const reasons = Object.keys(deletionGapDescriptions) as DeletionGapReason[];
  const deletionRows = [true, false].map((mayRemainReadable) => [
    reasons
      .filter((reason) => createGap(reason, [], '').mayRemainReadable === mayRemainReadable)
      .map((reason) => `[${formatCode(reason)}](#${reason})`)
      .join(', '),
    formatCode(String(mayRemainReadable)),
    ...(mayRemainReadable ? ['`Incomplete:`', '1'] : ['`Note:` or `Warning:`', '0']),
  ]);
  return `${formatNotice('the gap types in src/ and test/tooling/references/gap-descriptions.ts')}

# Gaps

A *gap* is a reason why a [read](#read-gaps) may lack data, or why a [deletion](#deletion-gaps) may have missed a trace. Use this page to look up a gap that a response or a command has reported.

## Read gaps

A response with status 200 can be incomplete, and a trace that is not found can be in a gap. One check covers every read of spans, in every HTTP API: the result may lack data if the response has the header \`Quorate-Gaps\`.

\`\`\`
Quorate-Gaps: expired, cell-gone; cell=eu
\`\`\`

Items are separated by commas. Each is a kind, followed by its parameters, whose values are percent-encoded.

A stream can encounter a gap after it has sent its headers. For NDJSON, check the field \`gaps\` of the last line instead, and for \`/api/v1/turns\`, that of the body. It lists all items, and is absent if there are none:

\`\`\`json
{"searchedTo":null,"next":null,"truncated":false,"gaps":["cell-gone; cell=eu"]}
\`\`\`

A paginated result is incomplete if any of its pages reports a gap other than \`more-pages\`.

${renderTable(
  ['Gap', 'Meaning', 'Remedy'],
  readGaps.map(({ title, meaning, remedy }) => [title, meaning, remedy]),
)}

### How each protocol reports a gap

- All HTTP APIs set the headers below, and Jaeger's gRPC searches and lists send them as metadata.
- Releases up to 1.0.0 send neither \`Quorate-Gaps\` nor \`gaps\`. Their headers and fields are still sent, but do not distinguish all kinds. In a [search](http.md#search-for-traces) under \`/api/v1\`, \`Quorate-Partial\` omits expiry, timeouts and further pages.
- [Statistics](http.md#statistics) also describe their accuracy in fields of their own. A count that may include resent spans lacks no data, so it has no gap.
- Jaeger and Zipkin responses have no closing field. A gap that they encounter after the headers appears only as the warning or error described below.
- Event streams never end, so their headers describe the time of the request.
- Requests for the state of a single cluster, such as its status or alerts, report [other cells](cells.md) in \`Quorate-Skipped-Cells\` instead.
- Clients rarely show headers, so Jaeger v1 adds a warning to the trace, Tempo v2 sets the status \`PARTIAL\`, and [MCP tools](tools.md) add a note.
- Zipkin, Jaeger v3 and Jaeger gRPC cannot mark a trace as partial. A lookup either adds a warning to a span, or fails.
- Commands such as \`quorate trace get\` print a warning, and exit with the code below.

${renderTable(['Gap', 'Headers', 'Search fields', 'Lookup in Zipkin, Jaeger v3 or gRPC', 'Exit code'], readGaps.map(toProtocolRow))}

## Deletion gaps

A [deletion](deletion.md) removes every matching trace that it finds, and lists its gaps in the response field \`gaps\`. If any of them has \`mayRemainReadable\`, a match may remain readable in the cluster or its archive. The field \`complete\` is then false, and \`quorate trace delete\` exits with code 1. Clients must accept reasons that they do not know.

${renderTable(['`reason`', '`mayRemainReadable`', 'Printed as', 'Exit code'], deletionRows)}

${joinParagraphs(reasons.map((reason) => renderDeletionGap(reason, deletionGapDescriptions[reason])))}
`;
}

function toProtocolRow({ title, example, absentFrom = [] }: ReadGapDescription): string[] {
  const headers = Object.entries(formatGapHeaders([example])).map(
    ([name, value]) => `${name.replaceAll(/\b\w/g, (letter) => letter.toUpperCase())}: ${value}`,
  );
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

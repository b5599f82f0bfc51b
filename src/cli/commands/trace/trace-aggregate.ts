/** `quorate trace aggregate`: computes measures of the matching spans, by group and over time. */
import type { AggregateResponse } from '../../../common/aggregate-response.ts';
import { formatAggregateCsv, formatAggregateRows, listAggregateNotes } from '../../../common/aggregate-table.ts';
import { pluralize } from '../../../common/format.ts';
import { parseGapHeaders } from '../../../common/gap-encoding.ts';
import type { ResolvedSettings } from '../../../config/command-flags.ts';
import { aggregateSettings } from '../../../config/trace-command-flags.ts';
import { fetchResponse, parseJsonBody } from '../../client/fetch-json.ts';
import { formatQueryString } from '../../client/trace-pages.ts';
import { CommandError, defineCommand, getArgumentValues } from '../../command.ts';
import { isFailureGap } from '../../output/gap-report.ts';
import { formatLocalTime } from '../../output/local-time.ts';
import { printAll } from '../../output/print.ts';
import { formatTable } from '../../output/table.ts';
import { formatJsonLine, sanitizeForTerminal } from '../../output/terminal-text.ts';
import { reportQueryError } from './query-error.ts';

export const traceAggregate = defineCommand({
  command: 'aggregate [query..]',
  describe: 'Compute counts, sums and percentiles of spans, by group and over time',
  args: { query: 'Search query; omit it to measure all spans' },
  settings: aggregateSettings,
  examples: {
    "$0 trace aggregate service:payment --measure 'sum(payment.cents)' --by payment.currency": 'Revenue by currency',
    '$0 trace aggregate service:payment --measure p99 --by version --step 10m': 'The p99 of each version over time',
    '$0 trace aggregate service:payment --measure errors,count --by customer.id': 'The customers with the most errors',
  },
  run: (settings, argv) => {
    const query = getArgumentValues(argv, 'query').join(' ');
    return printAggregate(query, settings).catch((error: unknown) => reportQueryError(query, error));
  },
});

const formatTime = (ms: number): string => formatLocalTime(ms).slice(0, -'.000'.length);

async function printAggregate(q: string, settings: ResolvedSettings<typeof aggregateSettings>): Promise<void> {
  const { url, measure, by, sort, order, limit, step, from, to, consistency } = settings;
  const query = new URLSearchParams(
    formatQueryString({ q, sort, order, limit: String(limit), step, from, to, consistency }),
  );
  for (const text of measure) query.append('measure', text);
  for (const key of by ?? []) query.append('by', key);
  const { body, headers } = await fetchResponse(url, `/api/v1/aggregate?${query.toString()}`);
  const response = parseJsonBody(url, Buffer.from(body).toString()) as AggregateResponse;
  const notes = listAggregateNotes(response, formatTime).map((note) => `${sanitizeForTerminal(note)}\n`);
  const format = settings.json ? 'json' : settings.format;
  if (format === 'table') await printAll([renderTable(response), ...notes]);
  else {
    await printAll([format === 'json' ? formatJsonLine(response) : renderCsv(response)]);
    // Written to stderr, because programs parse stdout.
    process.stderr.write(notes.join(''));
  }
  if (parseGapHeaders(headers).some(isFailureGap)) throw new CommandError('the result is incomplete');
}

function renderTable(response: AggregateResponse): string {
  const [header = [], ...rows] = formatAggregateRows(response, formatTime).map((row) =>
    row.map((cell) => sanitizeForTerminal(cell)),
  );
  const { total, fromMs, toMs, stepMs } = response;
  // The first step can start before the time range.
  const range = stepMs === null ? `from ${formatTime(fromMs)} to` : 'up to';
  return `${formatTable(header, rows)}\n\nMeasured ${pluralize(total.spans, 'span')} ${range} ${formatTime(toMs)}.\n`;
}

/** A file receives the values unchanged, but a terminal must not interpret their control characters. */
function renderCsv(response: AggregateResponse): string {
  const csv = formatAggregateCsv(response, (ms) => new Date(ms).toISOString());
  return process.stdout.isTTY
    ? csv
        .split('\r\n')
        .map((line) => sanitizeForTerminal(line))
        .join('\n')
    : csv;
}

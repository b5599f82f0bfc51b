/** `quorate trace tail`: prints the traces that match a query as their spans arrive. */
import { tailSettings } from '../../../config/command-flags.ts';
import { defineCommand, getArgumentValues } from '../../command.ts';
import { followStream } from '../../client/follow-stream.ts';
import { printAll } from '../../output/print.ts';
import { reportQueryError, defaultTableWidth } from './query-error.ts';
import { SearchTable } from './search-table.ts';
import { formatJsonLine, shouldUseColor } from '../../output/terminal-text.ts';
import type { TraceOverview } from '../../../common/api-types.ts';
import { formatNonzeroCount } from './trace-tree.ts';

const examples = `Examples:
  quorate trace tail                             every trace
  quorate trace tail service:payment error       those in which this service fails`;

/** A message of `GET /api/v1/tail`. */
interface TailMessage {
  readonly traces: readonly TraceOverview[];
  readonly skipped: number;
  readonly truncated?: true;
}

export const traceTail = defineCommand({
  command: 'tail [query..]',
  describe: 'Show traces as they come in',
  args: { query: 'Which traces. Without it, all are shown' },
  settings: tailSettings,
  epilogue: examples,
  run: async ({ url, json }, argv) => {
    const query = getArgumentValues(argv, 'query').join(' ');
    // Programs parse stdout, so everything except traces goes to stderr.
    const notify = (message: string): void => void process.stderr.write(`${message}\n`);
    const messages = followStream(url, '/api/v1/tail', { q: query }, notify) as AsyncGenerator<TailMessage>;
    try {
      await printAll(json ? renderJsonLines(messages, notify) : renderRows(messages, notify));
    } catch (error) {
      reportQueryError(query, error);
    }
  },
});

async function* renderJsonLines(
  messages: AsyncGenerator<TailMessage>,
  notify: (message: string) => void,
): AsyncGenerator<string, void, void> {
  for await (const message of messages) {
    for (const trace of message.traces) yield formatJsonLine(trace);
    reportSkipped(message, notify);
  }
}

async function* renderRows(
  messages: AsyncGenerator<TailMessage>,
  notify: (message: string) => void,
): AsyncGenerator<string, void, void> {
  const width = process.stdout.columns ?? defaultTableWidth;
  const table = new SearchTable({ width, color: shouldUseColor(process.stdout), isCompact: false });
  let rowCount = 0;
  for await (const message of messages) {
    // Print the header only after the first message, so that a query error does not appear below an empty table.
    if (rowCount === 0) yield `${table.renderHeader()}\n`;
    for (const trace of message.traces) {
      rowCount += 1;
      yield `${table.renderRow(rowCount, trace)}\n`;
    }
    reportSkipped(message, notify);
  }
}

function reportSkipped(
  { skipped: skippedCount, truncated: isTruncated }: TailMessage,
  notify: (message: string) => void,
): void {
  if (isTruncated === true) notify('     ... more came than this node had time to look at');
  else if (skippedCount > 0) notify(`     ... ${formatNonzeroCount(skippedCount, 'more trace')}`);
}

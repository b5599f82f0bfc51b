/** `quorate trace tail`: prints the traces that match a query as their spans arrive. */
import { pluralize } from '../../../common/format.ts';
import { connectionSettings } from '../../../config/client-flags.ts';
import { defineSettings } from '../../../config/settings.ts';
import { getArgumentValues } from '../../command.ts';
import { defineClientCommand } from '../../client/client-command.ts';
import { followStream } from '../../client/follow-stream.ts';
import { printAll } from '../../output/print.ts';
import { reportQueryError, defaultTableWidth } from './query-error.ts';
import { jsonLinesSetting } from './query-settings.ts';
import { SearchTable } from './search-table.ts';
import { formatJsonLine, shouldUseColor } from '../../output/terminal-text.ts';
import type { ApiResponse } from '../../../api/v1/client-types.ts';

const examples = `Examples:
  quorate trace tail                             every trace
  quorate trace tail service:payment error       traces with a failed span in this service`;

/** A message of `GET /api/v1/tail`. */
type TailMessage = ApiResponse<'tailTraces', 'events'>;

const tailSettings = defineSettings({
  json: jsonLinesSetting,
  ...connectionSettings,
});

export const traceTail = defineClientCommand({
  command: 'tail [query..]',
  describe: 'Stream traces as they arrive',
  args: { query: 'Search query; omit it to show all traces' },
  settings: tailSettings,
  epilogue: examples,
  run: async ({ url, json }, argv) => {
    const query = getArgumentValues(argv, 'query').join(' ');
    const messages = followStream(url, '/api/v1/tail', { q: query }, printNotice) as AsyncGenerator<TailMessage>;
    try {
      await printAll(json ? renderJsonLines(messages) : renderRows(messages));
    } catch (error) {
      reportQueryError(query, error);
    }
  },
});

/** Programs parse stdout, so everything except traces goes to stderr. */
const printNotice = (message: string): void => void process.stderr.write(`${message}\n`);

async function* renderJsonLines(messages: AsyncGenerator<TailMessage>): AsyncGenerator<string, void, void> {
  for await (const message of messages) {
    for (const trace of message.traces) yield formatJsonLine(trace);
    reportSkipped(message);
  }
}

async function* renderRows(messages: AsyncGenerator<TailMessage>): AsyncGenerator<string, void, void> {
  const width = process.stdout.columns ?? defaultTableWidth;
  const table = new SearchTable({ width, color: shouldUseColor(process.stdout), isCompact: false });
  let rowCount = 0;
  let isHeaderPrinted = false;
  for await (const message of messages) {
    // Print the header only after the first message, so that a query error does not appear below an empty table.
    if (!isHeaderPrinted) yield `${table.renderHeader()}\n`;
    isHeaderPrinted = true;
    for (const trace of message.traces) {
      rowCount += 1;
      yield `${table.renderRow(rowCount, trace)}\n`;
    }
    reportSkipped(message);
  }
}

function reportSkipped({ skipped: skippedCount, truncated: isTruncated }: TailMessage): void {
  if (isTruncated === true) printNotice('     ... some traces were skipped, because the node could not keep up');
  else if (skippedCount > 0) printNotice(`     ... ${pluralize(skippedCount, 'more trace')}`);
}

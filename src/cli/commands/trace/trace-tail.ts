/** `quorate trace tail`: the traces that match a query, as their spans come in. */
import { tailSettings } from '../../../config/command-flags.ts';
import { defineCommand, getArgumentValues } from '../../command.ts';
import { followStream } from '../../client/follow-stream.ts';
import { printAll } from '../../output/print.ts';
import { tellMistake, widthWithoutTerminal } from './query-mistake.ts';
import { SearchTable } from './search-table.ts';
import { formatJsonLine, shouldUseColor } from '../../output/terminal-text.ts';
import type { TraceOverview } from '../../../common/api-types.ts';
import { count } from './trace-tree.ts';

const examples = `Examples:
  quorate trace tail                             every trace
  quorate trace tail service:payment error       those in which this service fails`;

/** A message of `GET /api/v1/tail`. */
interface Tailed {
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
    // Programs read stdout, so everything that is no trace goes to stderr.
    const tell = (message: string): void => void process.stderr.write(`${message}\n`);
    const messages = followStream(url, '/api/v1/tail', { q: query }, tell) as AsyncGenerator<Tailed>;
    try {
      await printAll(json ? jsonLines(messages, tell) : rows(messages, tell));
    } catch (error) {
      tellMistake(query, error);
    }
  },
});

async function* jsonLines(
  messages: AsyncGenerator<Tailed>,
  tell: (message: string) => void,
): AsyncGenerator<string, void, void> {
  for await (const message of messages) {
    for (const trace of message.traces) yield formatJsonLine(trace);
    tellSkipped(message, tell);
  }
}

async function* rows(
  messages: AsyncGenerator<Tailed>,
  tell: (message: string) => void,
): AsyncGenerator<string, void, void> {
  const width = process.stdout.columns ?? widthWithoutTerminal;
  const table = new SearchTable({ width, colour: shouldUseColor(process.stdout), isShort: false });
  let shown = 0;
  for await (const message of messages) {
    // A mistake in the query must not stand below an empty table.
    if (shown === 0) yield `${table.header()}\n`;
    for (const trace of message.traces) {
      shown += 1;
      yield `${table.row(shown, trace)}\n`;
    }
    tellSkipped(message, tell);
  }
}

function tellSkipped({ skipped, truncated }: Tailed, tell: (message: string) => void): void {
  if (truncated === true) tell('     ... more came than this node had time to look at');
  else if (skipped > 0) tell(`     ... ${count(skipped, 'more trace')}`);
}

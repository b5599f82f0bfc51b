/** A turn in short: what was asked, which tools ran, and what was answered. */
import type { TurnsAnswer } from '../../../src/otlp/agents/turn.ts';
import type { Tokens } from '../../../src/otlp/agents/call.ts';
import type { Evaluation } from '../../../src/otlp/agents/evaluations.ts';
import type { TurnStep } from '../../../src/otlp/agents/turn.ts';
import { pluralize, formatDuration, truncateMiddle } from '../../format.ts';
import { formatTimes } from '../../trace/agents/run-summary.ts';

export type ToldTrace = TurnsAnswer['turns'][number];

export interface ToldTool {
  readonly spanId: string;
  readonly name: string;
  readonly error: string | null;
  readonly count: number;
}

export interface Told {
  /** Empty: the SDK sends no texts. */
  readonly question: string;
  /** Calls of the same tool that follow each other, and ended in the same way, are one. */
  readonly tools: readonly ToldTool[];
  readonly answer: string;
  /** Why the last call of a model failed; null: it did not. */
  readonly unanswered: string | null;
  readonly evaluations: readonly Evaluation[];
  readonly rewritten: TurnStep['rewritten'];
}

export function toldOf({ steps }: Pick<ToldTrace, 'steps'>): Told {
  const textsBy = ({ said }: TurnStep, role: string): string[] =>
    said
      .filter((message) => message.role === role)
      .map(({ parts }) => parts.flatMap((part) => (part.kind === 'text' ? part.text : [])).join('\n'))
      .filter((text) => text !== '');
  const asked = steps.find((step) => textsBy(step, 'user').length > 0);
  const answered = steps.findLast((step) => textsBy(step, 'assistant').length > 0);
  return {
    // A summary of earlier turns can stand before it.
    question: asked === undefined ? '' : (textsBy(asked, 'user').at(-1) ?? ''),
    tools: toolsOf(steps),
    answer: answered === undefined ? '' : (textsBy(answered, 'assistant').at(-1) ?? ''),
    unanswered: steps.findLast(({ tool }) => tool === null)?.error ?? null,
    evaluations: steps.flatMap(({ evaluations }) => evaluations),
    rewritten: steps.find(({ rewritten }) => rewritten !== null)?.rewritten ?? null,
  };
}

function toolsOf(steps: readonly TurnStep[]): ToldTool[] {
  const tools: ToldTool[] = [];
  for (const { spanId, tool, error } of steps) {
    if (tool === null) continue;
    const last = tools.at(-1);
    if (last?.name === tool.name && last.error === error) tools[tools.length - 1] = { ...last, count: last.count + 1 };
    else tools.push({ spanId, name: tool.name, error, count: 1 });
  }
  return tools;
}

/** From the first start to the last end, in ns since 1970. */
export function timeOf(traces: readonly ToldTrace[]): { readonly from: string; readonly to: string } {
  const times = traces.map(
    ({ startNs, durationNs }) => [BigInt(startNs), BigInt(startNs) + BigInt(durationNs)] as const,
  );
  const from = times.reduce((least, [start]) => (start < least ? start : least), times[0]?.[0] ?? 0n);
  const to = times.reduce((most, [, end]) => (end > most ? end : most), from);
  return { from: `${from}`, to: `${to + 1n}` };
}

/** `support answered 4 times in 1 min 34 s, and a tool failed once.` */
export function storySentence(traces: readonly ToldTrace[]): string {
  const turns = traces.filter(({ steps }) => steps.length > 0);
  const { from, to } = timeOf(traces);
  const lastsNs = Number(BigInt(to) - BigInt(from));
  if (turns.length === 0)
    return `${pluralize(traces.length, 'trace')} in ${formatDuration(lastsNs)}, the oldest first.`;
  const failed = turns
    .flatMap(({ steps }) => steps)
    .filter(({ tool, error }) => tool !== null && error !== null).length;
  const answers = turns.filter((turn) => toldOf(turn).unanswered === null).length;
  const answered =
    answers === 0
      ? 'gave no answer'
      : `answered ${answers === turns.length ? formatTimes(answers) : `${answers} of ${formatTimes(turns.length)}`}`;
  const who = turns.flatMap(({ steps }) => steps[0]?.agents[0] ?? [])[0];
  const failures = failed === 0 ? '' : `, and a tool failed ${formatTimes(failed)}`;
  return `${who === undefined ? 'An agent' : truncateMiddle(who, 40)} ${answered} in ${formatDuration(lastsNs)}${failures}.`;
}

export const tokensOf = (traces: readonly ToldTrace[]): Tokens => ({
  read: traces.reduce((sum, { tokens }) => sum + tokens.read, 0),
  cached: traces.reduce((sum, { tokens }) => sum + tokens.cached, 0),
  written: traces.reduce((sum, { tokens }) => sum + tokens.written, 0),
});

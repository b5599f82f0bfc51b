/** What agents did, in a sentence. */
import type { Tokens } from '../../../src/otlp/agents/call.ts';
import type { Step } from '../../../src/otlp/agents/conversation.ts';
import { pluralize, formatCount, truncateMiddle } from '../../format.ts';

const namesMost = 3;
const charactersMost = 40;

/** `support made 4 calls of opal-4 and used pay_credit. It read 1,323 tokens, 87 % of them from the cache, and wrote 86.` */
export function runSentence(steps: readonly Pick<Step, 'agents' | 'model' | 'tool'>[], tokens: Tokens): string {
  const asked = steps.filter(({ tool }) => tool === null);
  const did = [
    ...(asked.length === 0
      ? []
      : [`made ${pluralize(asked.length, 'call')} of ${namesOf(asked.map(({ model }) => model ?? 'a model'))}`]),
    ...(asked.length === steps.length ? [] : [`used ${namesOf(steps.flatMap(({ tool }) => tool?.name ?? []))}`]),
  ];
  const who = steps[0]?.agents[0];
  return `${who === undefined ? 'An agent' : truncateMiddle(who, charactersMost)} ${did.join(' and ')}. ${tokensSentence(tokens)}`.trim();
}

/** `once`, `twice`, `4 times` */
export const timesText = (count: number): string =>
  count === 1 ? 'once' : count === 2 ? 'twice' : pluralize(count, 'time');

function namesOf(all: readonly string[]): string {
  const names = [...new Set(all)];
  const first = names.slice(0, namesMost).map((name) => truncateMiddle(name, charactersMost));
  const more = names.length - first.length;
  const last = more > 0 ? `${formatCount(more)} more` : first.pop();
  return first.length === 0 ? `${last}` : `${first.join(', ')} and ${last}`;
}

/** `only the first 3 of 17 messages came again` */
export function rewrittenText({ kept, of }: NonNullable<Step['rewritten']>): string {
  const first = kept === 0 ? 'none' : kept === 1 ? 'only the first' : `only the first ${formatCount(kept)}`;
  return `${first} of ${pluralize(of, 'message')} came again`;
}

/** Empty: nothing was reported. */
function tokensSentence(tokens: Tokens): string {
  return tokens.read + tokens.written === 0 ? '' : `It ${tokensText(tokens)}.`;
}

/** `read 1,323 tokens, 87 % of them from the cache, and wrote 86` */
export function tokensText(tokens: Tokens): string {
  const share = cachedText(tokens);
  const cache = share === '' ? '' : `, ${share} of them from the cache,`;
  return `read ${pluralize(tokens.read, 'token')}${cache} and wrote ${formatCount(tokens.written)}`;
}

/** `read 382 tokens, 85 % cached` and `wrote 32`. None: nothing was reported. */
export function tokenTexts(tokens: Tokens): string[] {
  const { read, written } = tokens;
  if (read + written === 0) return [];
  const share = cachedText(tokens);
  return [
    `read ${pluralize(read, 'token')}${share === '' ? '' : `, ${share} cached`}`,
    `wrote ${formatCount(written)}`,
  ];
}

/** `87 %`, and 100 % only of all. Empty: nothing was in the cache. */
function cachedText({ read, cached }: Tokens): string {
  if (cached === 0 || read === 0) return '';
  return `${cached >= read ? 100 : Math.min(99, Math.round((100 * cached) / read))} %`;
}

/** Human-readable summaries of agent runs and their token usage. */
import type { TokenCounts } from '../../../src/otlp/agents/call.ts';
import type { ConversationStep } from '../../../src/otlp/agents/conversation.ts';
import { pluralize, formatCount, truncateMiddle } from '../../format.ts';

const maxNames = 3;
const maxNameLength = 40;

/**
 * Returns
 * `support made 4 calls of opal-4 and used pay_credit. It read 1,323 tokens, 87 % of them from the cache, and wrote 86.`
 */
export function summarizeRun(
  steps: readonly Pick<ConversationStep, 'agents' | 'model' | 'tool'>[],
  tokens: TokenCounts,
): string {
  const modelCalls = steps.filter(({ tool }) => tool === null);
  const activities = [
    ...(modelCalls.length === 0
      ? []
      : [
          `made ${pluralize(modelCalls.length, 'call')} of ${formatNames(modelCalls.map(({ model }) => model ?? 'a model'))}`,
        ]),
    ...(modelCalls.length === steps.length
      ? []
      : [`used ${formatNames(steps.flatMap(({ tool }) => tool?.name ?? []))}`]),
  ];
  const agent = steps[0]?.agents[0];
  return `${agent === undefined ? 'An agent' : truncateMiddle(agent, maxNameLength)} ${activities.join(' and ')}. ${summarizeTokens(tokens)}`.trim();
}

/** Returns `once`, `twice` or `4 times`. */
export const formatRepeatCount = (count: number): string =>
  count === 1 ? 'once' : count === 2 ? 'twice' : pluralize(count, 'time');

function formatNames(allNames: readonly string[]): string {
  const names = [...new Set(allNames)];
  const listedNames = names.slice(0, maxNames).map((name) => truncateMiddle(name, maxNameLength));
  const omittedCount = names.length - listedNames.length;
  const lastLabel = omittedCount > 0 ? `${formatCount(omittedCount)} more` : listedNames.pop();
  return listedNames.length === 0 ? `${lastLabel}` : `${listedNames.join(', ')} and ${lastLabel}`;
}

/** Describes how much of the message history survived a rewrite: `only the first 3 of 17 messages came again`. */
export function describeRewrite({
  kept: keptCount,
  of: totalCount,
}: NonNullable<ConversationStep['rewritten']>): string {
  const keptLabel =
    keptCount === 0 ? 'none' : keptCount === 1 ? 'only the first' : `only the first ${formatCount(keptCount)}`;
  return `${keptLabel} of ${pluralize(totalCount, 'message')} came again`;
}

/** Returns an empty string if no tokens were reported. */
function summarizeTokens(tokens: TokenCounts): string {
  return tokens.read + tokens.written === 0 ? '' : `It ${describeTokens(tokens)}.`;
}

/** Returns `read 1,323 tokens, 87 % of them from the cache, and wrote 86`. */
export function describeTokens(tokens: TokenCounts): string {
  const cachedPercent = formatCachedPercent(tokens);
  const cacheClause = cachedPercent === '' ? '' : `, ${cachedPercent} of them from the cache,`;
  return `read ${pluralize(tokens.read, 'token')}${cacheClause} and wrote ${formatCount(tokens.written)}`;
}

/** Returns `read 382 tokens, 85 % cached` and `wrote 32`, or an empty list if no tokens were reported. */
export function formatTokenStats(tokens: TokenCounts): string[] {
  const { read, written } = tokens;
  if (read + written === 0) return [];
  const cachedPercent = formatCachedPercent(tokens);
  return [
    `read ${pluralize(read, 'token')}${cachedPercent === '' ? '' : `, ${cachedPercent} cached`}`,
    `wrote ${formatCount(written)}`,
  ];
}

/** Returns `87 %`, or an empty string if nothing was cached. Never rounds up to 100%. */
function formatCachedPercent({ read, cached }: TokenCounts): string {
  if (cached === 0 || read === 0) return '';
  return `${cached >= read ? 100 : Math.min(99, Math.round((100 * cached) / read))} %`;
}

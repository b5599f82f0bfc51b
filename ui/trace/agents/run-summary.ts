/** Human-readable summaries of agent runs and their token usage. */
import type { TokenCounts } from '../../../src/otlp/agents/call.ts';
import type { ConversationStep } from '../../../src/otlp/agents/conversation.ts';
import { pluralize, formatCount, truncateMiddle } from '../../format.ts';

const maxNames = 3;
const maxNameLength = 40;

/** Returns `Agent support made 4 calls to opal-4 and used pay_credit.`, followed by the token usage. */
export function summarizeRun(
  steps: readonly Pick<ConversationStep, 'agents' | 'model' | 'tool'>[],
  tokens: TokenCounts,
): string {
  const models = steps.filter(({ tool }) => tool === null).map(({ model }) => model ?? 'a model');
  const tools = steps.flatMap(({ tool }) => tool?.name ?? []);
  const activities: string[] = [];
  if (models.length > 0) activities.push(`made ${pluralize(models.length, 'call')} to ${formatNames(models)}`);
  if (tools.length > 0) activities.push(`used ${formatNames(tools)}`);
  const agent = steps[0]?.agents[0];
  const subject = agent === undefined ? 'An agent' : `Agent ${truncateMiddle(agent, maxNameLength)}`;
  const usage = tokens.read + tokens.written === 0 ? '' : ` Usage: ${describeTokens(tokens)}.`;
  return `${subject} ${activities.join(' and ') || 'received a prompt'}.${usage}`;
}

function formatNames(allNames: readonly string[]): string {
  const names = [...new Set(allNames)];
  const listedNames = names.slice(0, maxNames).map((name) => truncateMiddle(name, maxNameLength));
  const omittedCount = names.length - listedNames.length;
  const lastLabel = omittedCount > 0 ? `${formatCount(omittedCount)} more` : listedNames.pop();
  return listedNames.length === 0 ? `${lastLabel}` : `${listedNames.join(', ')} and ${lastLabel}`;
}

/** Describes how much of the message history survived a rewrite: `only the first 3 of 17 messages were resent`. */
export function describeRewrite({ kept, of: total }: NonNullable<ConversationStep['rewritten']>): string {
  const keptLabel = kept === 0 ? 'none' : kept === 1 ? 'only the first' : `only the first ${formatCount(kept)}`;
  return `${keptLabel} of ${pluralize(total, 'message')} ${kept === 1 ? 'was' : 'were'} resent`;
}

/** Returns `1,323 input tokens (87% cached) and 86 output tokens`. */
export const describeTokens = (tokens: TokenCounts): string =>
  `${pluralize(tokens.read, 'input token')}${formatCacheNote(tokens)} and ${pluralize(tokens.written, 'output token')}`;

/** Returns `382 input (85% cached), 32 output tokens`, or an empty list if no tokens were reported. */
export function formatTokenStats(tokens: TokenCounts): string[] {
  const { read, written } = tokens;
  return read + written === 0
    ? []
    : [`${formatCount(read)} input${formatCacheNote(tokens)}, ${pluralize(written, 'output token')}`];
}

/** Returns ` (87% cached)`, or an empty string if nothing was cached. Never rounds to 0% or up to 100%. */
function formatCacheNote({ read, cached }: TokenCounts): string {
  if (cached === 0 || read === 0) return '';
  return ` (${cached >= read ? 100 : Math.min(99, Math.round((100 * cached) / read)) || '<1'}% cached)`;
}

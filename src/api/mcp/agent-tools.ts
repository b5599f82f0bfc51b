/** The tools about AI agents: what they said and did, and what they used. */
import { z } from 'zod';
import { badRequest, QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { dayMs, nsPerMs } from '../../common/units.ts';
import { Conversation } from '../../otlp/agents/conversation.ts';
import { buildAgentCondition } from '../../query/language/agent-keywords.ts';
import { usageKeys, toCallSelection } from '../../query/analysis/agent-usage.ts';
import { sumTraceUsage } from '../../query/analysis/trace-calls.ts';
import { formatQuery } from '../../query/language/format-query.ts';
import type { Query } from '../../query/language/query.ts';
import { mayBeNonString } from '../../query/language/keywords.ts';
import { createSingleStep, createStepsWithin, computeCoveringStepMs } from '../../query/scan/time-steps.ts';
import type { TraceReads } from '../../service/trace-store.ts';
import { noPrices } from '../prices/prices.ts';
import { parseQueryParameter } from '../query/query-parameter.ts';
import type { SpanReader } from '../query/span-reader.ts';
import { latestNs, parseRange } from '../query/time-range.ts';
import { ConversationPage } from './conversation.ts';
import { timeOf, unknownName, whyNothing } from './found-nothing.ts';
import { quoted, timeText } from './outline.ts';
import type { AddTool, McpOptions, ReadTrace } from './tool-means.ts';
import { priceNotes, usageLines, usedText } from './usage-text.ts';

const tracesMax = 50;
const valuesMax = 20;
const conversationBytesMax = 256 * 1024 * 1024;

interface Means extends Pick<McpOptions, 'clock' | 'executor' | 'prices'> {
  readonly tool: AddTool;
  readonly reads: TraceReads;
  /** Rejects if there is no such trace. */
  readonly read: (traceId: string, reader: SpanReader) => Promise<ReadTrace>;
}

export function addAgentTools({ tool, reads, read, clock, executor, prices = noPrices }: Means): void {
  const estimateCost = prices.computeCost.bind(prices);

  /** The newest traces of a conversation, the oldest of them first. */
  const tracesOf = async (id: string): Promise<{ readonly ids: string[]; readonly notes: string[] }> => {
    const spans = buildAgentCondition('conversation', { kind: 'equals', text: id, isString: !mayBeNonString(id) });
    const query: Query = { traces: { kind: 'some', spans }, lastMs: null };
    const time = { fromNs: 0n, toNs: latestNs };
    const asked = { query, time, limit: tracesMax, after: null, workMs: limits.searchStreamMs };
    const { traces, end } = await reads.searches.page(asked, null);
    const reach = end.searchedToNs === null ? '' : `Only spans after ${timeText(end.searchedToNs)} were searched. `;
    const others = `${reach}To go on, ask find_traces for ${formatQuery(query)} with after=${end.next}, and read_conversation for a traceId.`;
    if (traces.length === 0) {
      const nowMs = clock.nowMs();
      const why =
        end.next === null
          ? await unknownName(reads, { word: 'conversation', text: id }, { lastMs: dayMs, nowMs })
          : others;
      throw new QuorateError('not-found', `No trace of the conversation ${quoted(id)} was found. ${why ?? ''}`.trim());
    }
    return {
      ids: traces.toSorted((a, b) => (a.startNs < b.startNs ? -1 : 1)).map(({ traceId }) => traceId),
      notes: end.next === null ? [] : [`These are its newest ${traces.length} traces. ${others}`],
    };
  };

  /** What all traces of a conversation used. */
  const sumOf = async (id: string): Promise<string[]> => {
    const spans = buildAgentCondition('conversation', { kind: 'equals', text: id, isString: !mayBeNonString(id) });
    const calls = toCallSelection({ kind: 'some', spans });
    if (calls === null) return [];
    const steps = createSingleStep(0, clock.nowMs() + dayMs);
    const { usage, searchedToNs } = await reads.searches.usage({ calls, steps, by: 'model', estimateCost }, null);
    const since = searchedToNs === null ? '' : ` since ${timeText(searchedToNs)}`;
    const lines = usage.map((one) => `- ${quoted(one.model ?? 'unknown')}: ${usedText(one, 'model')}`);
    return lines.length === 0 ? [] : [`The whole conversation${since}, by model:`, ...lines, ...priceNotes(usage)];
  };

  tool(
    'read_conversation',
    'Tells what AI agents said and did, step by step: questions, answers, calls of tools with their results, failures, tokens and costs. Of one trace, or of all traces of a conversation.',
    {
      traceId: z.string().optional().describe('32 hex digits'),
      conversation: z.string().min(1).optional().describe('The id of a conversation, in place of traceId'),
      from: z.number().int().min(1).default(1).describe('Continues: the number that the answer before gave'),
    },
    async ({ traceId, conversation, from }, reader) => {
      if ((traceId === undefined) === (conversation === undefined))
        throw badRequest('Give either traceId or conversation.');
      const { ids, notes } =
        conversation === undefined ? { ids: [traceId ?? ''], notes: [] } : await tracesOf(conversation);
      const sum = conversation === undefined || from > 1 || ids.length === 1 ? [] : await sumOf(conversation);
      const page = new ConversationPage(from);
      const said = new Conversation();
      const all = new Set([...sum, ...notes]);
      let left = conversationBytesMax;
      for (const one of ids) {
        if (left <= 0) all.add('Its later traces are left out, as all are very large: find_traces names them.');
        if (left <= 0 || page.isFull) break;
        const { spans, bytes, notes: its } = await read(one, reader);
        page.add(spans, await executor.run(said.readSteps(spans)), sumTraceUsage(spans, estimateCost));
        for (const note of its) all.add(note);
        left -= bytes;
      }
      return page.text([...all]);
    },
  );

  tool(
    'list_usage',
    'Says what AI agents used: calls, failures, tokens and costs by model, agent, user or conversation; or by tool, which fail most.',
    {
      query: z
        .string()
        .default('')
        .describe('Which calls count, as find_traces takes it. agent:, conversation: and said: choose whole traces.'),
      by: z.enum(usageKeys).default('model'),
    },
    async ({ query: q, by }) => {
      const asked = parseQueryParameter(q);
      const calls = toCallSelection(asked.traces);
      if (calls === null)
        throw badRequest('Calls are counted one by one: leave out braces and conditions about traces.');
      const time = parseRange({}, clock.nowMs(), asked.lastMs);
      const steps = createStepsWithin(time, computeCoveringStepMs(Number((time.toNs - time.fromNs) / nsPerMs)));
      const { usage, searchedToNs, hasMore } = await reads.searches.usage({ calls, steps, by, estimateCost }, null);
      const of = by === 'tool' ? 'tools' : 'models';
      const reach =
        searchedToNs === null
          ? []
          : [
              `There was no time for all: only calls after ${timeText(searchedToNs)} count. Ask for less, such as last:10m.`,
            ];
      if (usage.length === 0) {
        const why = searchedToNs === null ? await whyNothing(reads, asked, clock.nowMs()) : [];
        const other = by === 'tool' || !q.includes('tool:') ? [] : ['Calls of tools are counted with by=tool.'];
        return [`No calls of ${of} in ${timeOf(asked)} match.`, ...other, ...reach, ...why].join('\n');
      }
      const lines = usageLines(usage, by);
      const first = by === 'tool' ? 'those that failed most first' : 'those with the most tokens first';
      return [
        `Calls of ${of} in ${timeOf(asked)} by ${by}, ${first}:`,
        ...lines.slice(0, valuesMax),
        ...(lines.length > valuesMax || hasMore
          ? [`… ${Math.max(1, lines.length - valuesMax)} or more are left out`]
          : []),
        ...reach,
        ...priceNotes(usage),
        ...(by === 'tool' ? ['For failed calls, ask find_traces for tool:NAME error, then read_conversation.'] : []),
      ].join('\n');
    },
  );
}

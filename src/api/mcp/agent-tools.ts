/** MCP tools that analyze AI agents: their conversations and their usage. */
import { z } from 'zod';
import { badRequest, QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { dayMs, nsPerMs } from '../../common/units.ts';
import { ConversationReader } from '../../otlp/agents/conversation.ts';
import { buildAgentCondition } from '../../query/language/agent-keywords.ts';
import { usageKeys, toCallSelection } from '../../query/analysis/agent-usage.ts';
import { sumTraceUsage } from '../../query/analysis/trace-calls.ts';
import { formatQuery } from '../../query/language/format-query.ts';
import type { Query } from '../../query/language/query.ts';
import { mayBeNonString } from '../../query/language/keywords.ts';
import { createSingleStep, createStepsWithin, computeCoveringStepMs } from '../../query/scan/time-steps.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';
import { noPrices } from '../prices/prices.ts';
import { parseQueryParameter } from '../query/query-parameter.ts';
import type { TraceSpanReader } from '../query/span-reader.ts';
import { latestNs, parseRange } from '../query/time-range.ts';
import { ConversationPage } from './conversation.ts';
import { describeLookback, explainUnknownName, explainEmptyResult } from './empty-result.ts';
import { quoteName, formatIsoTime } from './outline.ts';
import type { AddTool, McpOptions, LoadedTrace } from './tool-types.ts';
import { describeMissingPrices, formatUsageLines, formatUsage } from './format-usage.ts';

const maxTraces = 50;
const maxValues = 20;
const maxConversationBytes = 256 * 1024 * 1024;

interface AgentToolDeps extends Pick<McpOptions, 'clock' | 'executor' | 'prices'> {
  readonly addTool: AddTool;
  readonly reads: TraceReadApi;
  /** Rejects if the trace does not exist. */
  readonly loadTrace: (traceId: string, reader: TraceSpanReader) => Promise<LoadedTrace>;
}

export function addAgentTools({ addTool, reads, loadTrace, clock, executor, prices = noPrices }: AgentToolDeps): void {
  const estimateCost = prices.computeCost.bind(prices);

  /** Finds the most recent traces of a conversation, and returns their IDs from oldest to newest. */
  const findConversationTraces = async (id: string): Promise<{ readonly ids: string[]; readonly notes: string[] }> => {
    const spans = buildAgentCondition('conversation', { kind: 'equals', text: id, isString: !mayBeNonString(id) });
    const query: Query = { traces: { kind: 'some', spans }, lastMs: null };
    const time = { fromNs: 0n, toNs: latestNs };
    const request = { query, time, limit: maxTraces, after: null, timeBudgetMs: limits.searchStreamMs };
    const { traces, end: pageEnd } = await reads.searches.readPage(request, null);
    const coverageNote =
      pageEnd.searchedToNs === null ? '' : `Only spans after ${formatIsoTime(pageEnd.searchedToNs)} were searched. `;
    const continuationHint = `${coverageNote}To go on, ask find_traces for ${formatQuery(query)} with after=${pageEnd.next}, and read_conversation for a traceId.`;
    if (traces.length === 0) {
      const nowMs = clock.nowMs();
      const explanation =
        pageEnd.next === null
          ? await explainUnknownName(reads, { keyword: 'conversation', text: id }, { lastMs: dayMs, nowMs })
          : continuationHint;
      throw new QuorateError(
        'not-found',
        `No trace of the conversation ${quoteName(id)} was found. ${explanation ?? ''}`.trim(),
      );
    }
    return {
      ids: traces.toSorted((a, b) => (a.startNs < b.startNs ? -1 : 1)).map(({ traceId }) => traceId),
      notes: pageEnd.next === null ? [] : [`These are its newest ${traces.length} traces. ${continuationHint}`],
    };
  };

  /** Summarizes the usage of all traces of a conversation. */
  const summarizeUsage = async (id: string): Promise<string[]> => {
    const spans = buildAgentCondition('conversation', { kind: 'equals', text: id, isString: !mayBeNonString(id) });
    const calls = toCallSelection({ kind: 'some', spans });
    if (calls === null) return [];
    const steps = createSingleStep(0, clock.nowMs() + dayMs);
    const { usage, searchedToNs } = await reads.searches.aggregateUsage(
      { calls, steps, by: 'model', estimateCost },
      null,
    );
    const sinceClause = searchedToNs === null ? '' : ` since ${formatIsoTime(searchedToNs)}`;
    const lines = usage.map((entry) => `- ${quoteName(entry.model ?? 'unknown')}: ${formatUsage(entry, 'model')}`);
    return lines.length === 0
      ? []
      : [`The whole conversation${sinceClause}, by model:`, ...lines, ...describeMissingPrices(usage)];
  };

  addTool(
    'read_conversation',
    'Tells what AI agents said and did, step by step: questions, answers, calls of tools with their results, failures, tokens and costs. Of one trace, or of all traces of a conversation.',
    {
      traceId: z.string().optional().describe('32 hex digits'),
      conversation: z.string().min(1).optional().describe('The id of a conversation, in place of traceId'),
      from: z.number().int().min(1).default(1).describe('Continues: the number that the answer before gave'),
    },
    async ({ traceId, conversation, from: firstStep }, reader) => {
      if ((traceId === undefined) === (conversation === undefined))
        throw badRequest('Give either traceId or conversation.');
      const { ids, notes } =
        conversation === undefined ? { ids: [traceId ?? ''], notes: [] } : await findConversationTraces(conversation);
      const usageSummary =
        conversation === undefined || firstStep > 1 || ids.length === 1 ? [] : await summarizeUsage(conversation);
      const page = new ConversationPage(firstStep);
      const transcript = new ConversationReader();
      const allNotes = new Set([...usageSummary, ...notes]);
      let remainingBytes = maxConversationBytes;
      for (const id of ids) {
        if (remainingBytes <= 0)
          allNotes.add('Its later traces are left out, as all are very large: find_traces names them.');
        if (remainingBytes <= 0 || page.isFull) break;
        const { spans, bytes, notes: traceNotes } = await loadTrace(id, reader);
        page.add(spans, await executor.run(transcript.readSteps(spans)), sumTraceUsage(spans, estimateCost));
        for (const note of traceNotes) allNotes.add(note);
        remainingBytes -= bytes;
      }
      return page.render([...allNotes]);
    },
  );

  addTool(
    'list_usage',
    'Says what AI agents used: calls, failures, tokens and costs by model, agent, user or conversation; or by tool, which fail most.',
    {
      query: z
        .string()
        .default('')
        .describe('Which calls count, as find_traces takes it. agent:, conversation: and said: choose whole traces.'),
      by: z.enum(usageKeys).default('model'),
    },
    async ({ query: queryString, by: groupKey }) => {
      const query = parseQueryParameter(queryString);
      const calls = toCallSelection(query.traces);
      if (calls === null)
        throw badRequest('Calls are counted one by one: leave out braces and conditions about traces.');
      const time = parseRange({}, clock.nowMs(), query.lastMs);
      const steps = createStepsWithin(time, computeCoveringStepMs(Number((time.toNs - time.fromNs) / nsPerMs)));
      const { usage, searchedToNs, hasMore } = await reads.searches.aggregateUsage(
        { calls, steps, by: groupKey, estimateCost },
        null,
      );
      const callTargets = groupKey === 'tool' ? 'tools' : 'models';
      const coverageNote =
        searchedToNs === null
          ? []
          : [
              `There was no time for all: only calls after ${formatIsoTime(searchedToNs)} count. Ask for less, such as last:10m.`,
            ];
      if (usage.length === 0) {
        const explanation = searchedToNs === null ? await explainEmptyResult(reads, query, clock.nowMs()) : [];
        const toolHint =
          groupKey === 'tool' || !queryString.includes('tool:') ? [] : ['Calls of tools are counted with by=tool.'];
        return [
          `No calls of ${callTargets} in ${describeLookback(query)} match.`,
          ...toolHint,
          ...coverageNote,
          ...explanation,
        ].join('\n');
      }
      const lines = formatUsageLines(usage, groupKey);
      const sortOrder = groupKey === 'tool' ? 'those that failed most first' : 'those with the most tokens first';
      return [
        `Calls of ${callTargets} in ${describeLookback(query)} by ${groupKey}, ${sortOrder}:`,
        ...lines.slice(0, maxValues),
        ...(lines.length > maxValues || hasMore
          ? [`… ${Math.max(1, lines.length - maxValues)} or more are left out`]
          : []),
        ...coverageNote,
        ...describeMissingPrices(usage),
        ...(groupKey === 'tool'
          ? ['For failed calls, ask find_traces for tool:NAME error, then read_conversation.']
          : []),
      ].join('\n');
    },
  );
}

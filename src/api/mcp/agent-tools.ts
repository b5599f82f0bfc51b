/** MCP tools that analyze AI agents: their conversations and their usage. */
import { z } from 'zod';
import { badRequest, QuorateError } from '../../common/errors.ts';
import { pluralize } from '../../common/format.ts';
import { describeGaps } from '../../common/gaps.ts';
import { limits } from '../../common/limits.ts';
import { dayMs, nsPerMs } from '../../common/units.ts';
import { ConversationReader } from '../../otlp/agents/conversation.ts';
import { buildAgentCondition } from '../../query/language/agent-keywords.ts';
import { usageKeys, toCallSelection } from '../../query/agents/agent-usage.ts';
import { sumTraceUsage } from '../../query/agents/trace-calls.ts';
import { formatQuery } from '../../query/language/format-query.ts';
import type { TraceCondition } from '../../query/language/query.ts';
import { mayBeNonString } from '../../query/language/keywords.ts';
import { createSingleStep, createStepsWithin, computeCoveringStepMs } from '../../query/time/time-steps.ts';
import { allTime } from '../../query/time/time-range.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';
import { noPrices } from '../prices/prices.ts';
import type { QueryInputs } from '../alerts/warnings/rule-inputs.ts';
import { parseQueryParameter } from '../parameters/query-parameter.ts';
import type { TraceSpanReader } from '../query/span-reader.ts';
import { parseRange } from '../parameters/time-range.ts';
import { ConversationPage } from './conversation.ts';
import { explainUnknownName, explainEmptyResult } from './empty-result.ts';
import { describeLookback } from './lookback.ts';
import { quoteName, formatIsoTime } from './outline.ts';
import type { AddTool, McpOptions, LoadedTrace } from './tool-types.ts';
import { describeMissingPrices, formatUsageLines, formatUsage } from './format-usage.ts';
import { PageSources } from '../../service/search-sources.ts';
import { readUsage } from '../query/usage-routes.ts';
import { archiveArgument, toArchiveMode } from './archive-argument.ts';

const maxTraces = 50;
const maxUsageLines = 20;
const maxConversationBytes = 256 * 1024 * 1024;

interface AgentToolDeps extends Pick<McpOptions, 'clock' | 'executor' | 'prices'> {
  readonly addTool: AddTool;
  readonly reads: TraceReadApi;
  readonly checkQuery: (inputs: QueryInputs) => Promise<readonly string[]>;
  /** Rejects if the trace does not exist. */
  readonly loadTrace: (traceId: string, reader: TraceSpanReader) => Promise<LoadedTrace>;
}

const buildConversationCondition = (id: string): TraceCondition => ({
  kind: 'some',
  spans: buildAgentCondition('conversation', { kind: 'equals', text: id, isString: !mayBeNonString(id) }),
});

export function addAgentTools({
  addTool,
  reads,
  checkQuery,
  loadTrace,
  clock,
  executor,
  prices = noPrices,
}: AgentToolDeps): void {
  const estimateCost = prices.computeCost.bind(prices);

  /** Finds the most recent traces of a conversation, and returns their IDs from oldest to newest. */
  const findConversationTraces = async (id: string): Promise<{ readonly ids: string[]; readonly notes: string[] }> => {
    const query = { traces: buildConversationCondition(id), lastMs: null };
    const warnings = await checkQuery(query);
    const request = { query, time: allTime, limit: maxTraces, after: null, timeBudgetMs: limits.searchStreamMs };
    const readPage = async (after: string | null) => {
      const pageRequest = { ...request, after };
      const sources = await PageSources.choose(reads.searches, pageRequest, { archive: 'implied', hasStart: false });
      return sources.readPage(reads.searches, pageRequest, null);
    };
    const logPage = await readPage(null);
    // A search of the whole archive is slow, so it is left to the client if the log has part of the conversation.
    const isOnlyArchived = logPage.traces.length === 0 && logPage.end.isArchiveNext === true;
    const { traces, end: pageEnd, gaps } = isOnlyArchived ? await readPage(logPage.end.next) : logPage;
    const coverageNote =
      pageEnd.searchedToNs === null ? '' : `Only spans after ${formatIsoTime(pageEnd.searchedToNs)} were searched. `;
    const continuationHint = `${coverageNote}To continue, call find_traces with the query ${formatQuery(query)} and after=${pageEnd.next}, then call read_conversation with a traceId.`;
    const gapNotes = [...describeGaps([...gaps, ...pageEnd.gaps], 'time range'), ...warnings];
    if (traces.length === 0) {
      const nowMs = clock.nowMs();
      const explanation =
        pageEnd.next === null
          ? await explainUnknownName(reads, { keyword: 'conversation', text: id }, { lastMs: dayMs, nowMs })
          : continuationHint;
      throw new QuorateError(
        'not-found',
        [`No traces found for conversation ${quoteName(id)}.`, ...gapNotes, explanation ?? ''].join(' ').trim(),
      );
    }
    return {
      ids: traces.toSorted((a, b) => (a.startNs < b.startNs ? -1 : 1)).map(({ traceId }) => traceId),
      notes:
        pageEnd.next === null
          ? gapNotes
          : [
              `Showing the newest ${pluralize(traces.length, 'trace')} of the conversation. ${continuationHint}`,
              ...gapNotes,
            ],
    };
  };

  /** Summarizes the usage of all traces of a conversation. */
  const summarizeUsage = async (id: string): Promise<string[]> => {
    const callSelection = toCallSelection(buildConversationCondition(id));
    if (callSelection === null) return [];
    const steps = createSingleStep(0, clock.nowMs() + dayMs);
    const request = { calls: callSelection, steps, by: 'model', estimateCost } as const;
    const { usage, searchedToNs, gaps } = await reads.searches.aggregateUsage(request, null);
    const sinceClause = searchedToNs === null ? '' : ` since ${formatIsoTime(searchedToNs)}`;
    const lines = usage.map((entry) => `- ${quoteName(entry.model ?? 'unknown')}: ${formatUsage(entry, 'model')}`);
    const gapNotes = describeGaps(gaps, 'time range');
    return lines.length === 0
      ? gapNotes
      : [
          `Usage for the whole conversation${sinceClause}, by model:`,
          ...lines,
          ...describeMissingPrices(usage),
          ...gapNotes,
        ];
  };

  addTool(
    'read_conversation',
    'Returns a step-by-step transcript of an AI agent run: prompts, responses, tool calls and their results, failures, tokens and cost. Covers one trace, or all traces of a conversation.',
    {
      traceId: z.string().optional().describe('Trace ID (32 hex digits)'),
      conversation: z.string().min(1).optional().describe('Conversation ID, as an alternative to traceId'),
      from: z.number().int().min(1).default(1).describe('Step to continue from, as given in the previous result'),
    },
    async ({ traceId, conversation, from: firstStep }, reader) => {
      if ((traceId === undefined) === (conversation === undefined))
        throw badRequest('Specify exactly one of traceId and conversation.');
      const { ids, notes } =
        conversation === undefined ? { ids: [traceId ?? ''], notes: [] } : await findConversationTraces(conversation);
      const usageSummary =
        conversation === undefined || firstStep > 1 || ids.length === 1 ? [] : await summarizeUsage(conversation);
      const page = new ConversationPage(firstStep);
      const conversationReader = new ConversationReader();
      const allNotes = new Set([...usageSummary, ...notes]);
      let remainingBytes = maxConversationBytes;
      for (const id of ids) {
        if (remainingBytes <= 0)
          allNotes.add('Later traces are omitted because the conversation is too large. Use find_traces to list them.');
        if (remainingBytes <= 0 || page.isFull) break;
        const { spans, bytes, notes: traceNotes } = await loadTrace(id, reader);
        page.add(spans, await executor.run(conversationReader.readSteps(spans)), sumTraceUsage(spans, estimateCost));
        for (const note of traceNotes) allNotes.add(note);
        remainingBytes -= bytes;
      }
      return page.render([...allNotes]);
    },
  );

  addTool(
    'list_usage',
    'Reports AI agent usage: calls, failures, tokens and cost by model, agent, user or conversation. With by=tool, shows which tools fail most often.',
    {
      query: z
        .string()
        .default('')
        .describe(
          'Selects the calls to count, in the query syntax of find_traces. agent:, conversation: and said: select whole traces.',
        ),
      by: z.enum(usageKeys).default('model').describe('Key to group the calls by'),
      archive: archiveArgument,
    },
    async ({ query: queryString, by: groupKey, archive }, _, noteGaps) => {
      const query = parseQueryParameter(queryString);
      const calls = toCallSelection(query.traces);
      if (calls === null)
        throw badRequest(
          'Usage is counted per call: remove braces and trace-level conditions from the query, and do not use `or` between a span condition and `agent:`, `conversation:` or `said:`.',
        );
      const time = parseRange({}, clock.nowMs(), query.lastMs);
      const steps = createStepsWithin(time, computeCoveringStepMs(Number((time.toNs - time.fromNs) / nsPerMs)));
      const request = { calls, steps, by: groupKey, estimateCost };
      const { usage, searchedToNs, hasMore } = noteGaps(
        await readUsage(reads.searches, request, { archive: toArchiveMode(archive), consistency: null }),
      );
      const isByTool = groupKey === 'tool';
      const coverageNote =
        searchedToNs === null
          ? []
          : [
              `The query timed out, so only calls after ${formatIsoTime(searchedToNs)} were counted. Narrow the time range, for example with last:10m.`,
            ];
      if (usage.length === 0) {
        const explanation = searchedToNs === null ? await explainEmptyResult(reads, query, clock.nowMs()) : [];
        const toolHint = isByTool || !queryString.includes('tool:') ? [] : ['Use by=tool to count tool calls.'];
        return [
          `No matching ${isByTool ? 'tool' : 'model'} calls in ${describeLookback(query)}.`,
          ...toolHint,
          ...coverageNote,
          ...explanation,
        ].join('\n');
      }
      const lines = formatUsageLines(usage, groupKey);
      const sortOrder = isByTool ? 'most failures first' : 'most tokens first';
      return [
        `${isByTool ? 'Tool' : 'Model'} calls in ${describeLookback(query)} by ${groupKey}, ${sortOrder}:`,
        ...lines.slice(0, maxUsageLines),
        ...(lines.length > maxUsageLines || hasMore
          ? [`… at least ${Math.max(1, lines.length - maxUsageLines)} more`]
          : []),
        ...coverageNote,
        ...describeMissingPrices(usage),
        ...(isByTool
          ? ['To inspect failed calls, call find_traces with tool:NAME error, then read_conversation.']
          : []),
      ].join('\n');
    },
  );
}

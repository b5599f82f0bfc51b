/**
 * Tests the transcript of an agent's trace, which must be the same for every instrumentation SDK. In a transcript line,
 * `who` is the speaker and `said` is the content. A step's `inside` is the index of its enclosing tool call, or -1.
 */
import { expect, test } from 'vitest';
import { decodeJsonExport } from '../../../src/otlp/json/json-decode.ts';
import type { AgentRun, LineContent } from '../../../ui/trace/agents/agent-run.ts';
import { findStepForSpan, getEnclosingTools } from '../../../ui/trace/agents/step-lookup.ts';
import { buildAgentRun } from '../../../ui/trace/agents/build-run.ts';
import { summarizeRun } from '../../../ui/trace/agents/run-summary.ts';
import { SpanColumnTable } from '../../../ui/trace/span-columns.ts';
import { findSpanById, buildTrace } from '../../../ui/trace/trace.ts';
import { type SdkFormatName, sdkFormatNames } from '../../support/agents/sdk-formats.ts';
import { ConversationGenerator } from '../../support/agents/conversation-generator.ts';
import { type PlainAttributes, toKeyValues } from '../../support/json-logs.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { createColumns } from './fixtures.ts';

const startMs = 1_798_000_000_000;

/** Returns the span columns of each of the four sample turns. */
const createTurns = (format: SdkFormatName): SpanColumnTable[] =>
  new ConversationGenerator(format, new SeededRandom(1), { startMs }).generateAllTurns().map(({ body }) => {
    const columns = new SpanColumnTable();
    columns.addPage(decodeJsonExport(Buffer.from(JSON.stringify(body))).request);
    return columns;
  });

const requireRun = (columns: SpanColumnTable): AgentRun => {
  const run = buildAgentRun(columns, Infinity);
  if (run === null) throw new Error('expected a trace with agent spans');
  return run;
};

/** Omits reasoning and images, which only some SDKs send. */
function formatContent(content: LineContent): string[] {
  if (content.kind === 'fold')
    return content.title === 'Reasoning' ? [] : [`[${content.title}]`, ...content.said.flatMap(formatContent)];
  if (content.kind === 'tool') return [`${content.name}(${content.text})`];
  return content.text.startsWith('https://') ? [] : [content.text];
}

const formatTranscript = ({ steps }: AgentRun): string[] =>
  steps.flatMap(({ inside, lines }) =>
    lines.map(
      ({ who, said: content }) => `${inside === -1 ? '' : '  '}${who}: ${content.flatMap(formatContent).join(' / ')}`,
    ),
  );

const semconvRuns = createTurns('semconv').map(requireRun);

test('shows failed and retried model and tool calls in order', () => {
  expect(formatTranscript(semconvRuns[2] as AgentRun).slice(2)).toMatchInlineSnapshot(`
    [
      "User: Fine, do that.",
      "Assistant: ✕ 429: too many requests",
      "Assistant: Requested pay_credit",
      "Tool: pay_credit(amount: 10 · order: 4711) / ✕ card declined: the account is closed / Failed in support-agent POST /pay_credit",
      "Assistant: Requested pay_credit",
      "Tool: pay_credit(amount: 10 · order: 4711 · to: voucher) / until: 2027-12-31 · voucher: KAFFEE-10",
      "Assistant: The card did not work, so here is a voucher: \`KAFFEE-10\`.",
    ]
  `);
});

test('collapses earlier turns into one row', () => {
  expect(formatTranscript(semconvRuns[1] as AgentRun)[0]).toMatchInlineSnapshot(
    `": [6 earlier messages] / User(My order 4711 has not arrived. Where is it?) / find_order(order: 4711) / Tool(id: 4711 · price: 129.5 · sku: grinder · parcel: ZX-88) / track_parcel(parcel: ZX-88) / Tool(city: Lübeck · since: 2026-12-20 · state: at the depot) / Assistant(Your grinder is at the depot in **Lübeck** since Sunday. It should reach you tomorrow.)"`,
  );
});

test('nests a sub-agent under the tool call that invoked it', () => {
  const [, second] = semconvRuns;
  expect(formatTranscript(second as AgentRun).slice(3)).toMatchInlineSnapshot(`
    [
      "Assistant: Requested refund_checker",
      "Tool: refund_checker(question: May order 4711 be refunded? It costs 129.50 EUR.) / No: the parcel moves. Offer 10 EUR.",
      "  System: [Instructions] / You check refunds.",
      "  User: May order 4711 be refunded? It costs 129.50 EUR.",
      "  Assistant: Requested read_policy",
      "  Tool: read_policy(topic: refund) / | from | to | decides |
    |---|---|---|
    | 0 | 50 | agent |",
      "  Assistant: No: the parcel moves. Offer 10 EUR.",
      "Assistant: I cannot refund a parcel that is on its way. I can offer you 10 EUR for the delay: shall I?",
    ]
  `);
});

test.each(sdkFormatNames.filter((name) => name !== 'claude-code'))('produces the same transcript for %s', (format) => {
  expect(createTurns(format).map((columns) => formatTranscript(requireRun(columns)))).toEqual(
    semconvRuns.map(formatTranscript),
  );
});

test('names the new agent after a handoff', () => {
  const createChatSpan = (id: number, name: string) => ({
    ...{ id, from: id, to: id + 1 },
    attributes: { 'gen_ai.operation.name': 'chat', 'gen_ai.request.model': 'm', 'gen_ai.agent.name': name },
  });
  const run = requireRun(
    createColumns([createChatSpan(1, 'triage'), createChatSpan(2, 'triage'), createChatSpan(3, 'refunds')]),
  );
  expect(formatTranscript(run)).toEqual(['Assistant: ', 'Assistant: ', ': Handed off to refunds', 'Assistant: ']);
});

test('shows the steps and a setup hint when messages were not captured', () => {
  const [first] = createTurns('claude-code').map(requireRun);
  expect(first?.notes).toEqual([expect.stringContaining('CAPTURE_MESSAGE_CONTENT')]);
  expect(first?.steps.flatMap(({ lines }) => lines.map(({ who }) => who))).toEqual([
    ...['User', 'Assistant', 'Tool', 'Assistant', 'Tool', 'Assistant'],
  ]);
});

test("does not count the user's prompt as a model call", () => {
  expect(createTurns('claude-code').map(requireRun)[0]?.sentence).toContain('made 3 calls to opal-4 and used');
});

test('names the model of each response, and treats only chat messages as Markdown', () => {
  const lines = semconvRuns[0]?.steps.flatMap((step) => step.lines) ?? [];
  expect(lines.at(-1)).toMatchObject({ numbers: expect.stringMatching(/^opal-4 · /), said: [{ kind: 'markdown' }] });
  expect(lines.filter(({ who }) => who === 'Tool').flatMap(({ said }) => said.map(({ kind }) => kind))).not.toContain(
    'markdown',
  );
});

test('counts tokens once in the summary', () => {
  expect(semconvRuns[2]?.sentence).toBe(
    'Agent support made 4 calls to opal-4 and used pay_credit. Usage: 1,589 input tokens (86% cached) and 107 output tokens.',
  );
  const tool = (name: string) => ({ agents: [], model: null, tool: { name, id: null, args: null, result: null } });
  expect(summarizeRun(['a', 'b', 'c', 'd', 'a'].map(tool), { read: 0, cached: 0, written: 0 })).toBe(
    'An agent used a, b, c and 1 more.',
  );
});

test('returns null for a trace without agent spans', () => {
  const span = { id: 1, from: 0, to: 9 };
  expect(
    buildAgentRun(
      createColumns([
        { ...span, attributes: { 'span.type': 'web' } },
        { ...span, id: 2 },
      ]),
      Infinity,
    ),
  ).toBe(null);
  expect(buildAgentRun(createColumns([{ ...span, attributes: { 'span.type': 'llm_request' } }]), Infinity)).not.toBe(
    null,
  );
});

test('stops reading a large trace at the limit, and reports how many spans remain', () => {
  const [columns] = createTurns('semconv') as [SpanColumnTable];
  expect(buildAgentRun(columns, 1)).toMatchObject({
    left: columns.count - 1,
    sentence: expect.stringContaining('loaded so far'),
  });
});

test('maps spans to their step, and a step to its enclosing tool call', () => {
  const columns = createTurns('semconv')[1] as SpanColumnTable;
  const [run, trace] = [requireRun(columns), buildTrace(columns)];
  const stepIndex = run.steps.findIndex(({ inside }) => inside !== -1);
  const step = findSpanById(trace, run.steps[stepIndex]?.spanId ?? '');
  expect([findStepForSpan(run, trace, step), findStepForSpan(run, trace, -1)]).toEqual([stepIndex, -1]);
  expect(getEnclosingTools(run, stepIndex)).toEqual([run.steps[stepIndex]?.inside]);
});

test('shows a conversation that only the log records of a span contain', () => {
  const createEvent = (timeUnixNano: string, values: PlainAttributes): object => ({
    timeUnixNano,
    attributes: toKeyValues(values),
  });
  const ids = { traceId: 'ab'.repeat(16), startTimeUnixNano: '1', endTimeUnixNano: '9' };
  const events = [
    createEvent('2', { 'event.name': 'codex.user_prompt', prompt: 'Fix it.' }),
    createEvent('3', { 'event.name': 'codex.tool_result', tool_name: 'shell', call_id: 'a', arguments: 'make' }),
    createEvent('4', { 'event.name': 'codex.agent_response', response: 'Done.' }),
  ];
  const body = { resourceSpans: [{ scopeSpans: [{ spans: [{ ...ids, spanId: '01'.repeat(8), events }] }] }] };
  const columns = new SpanColumnTable();
  columns.addPage(decodeJsonExport(Buffer.from(JSON.stringify(body))).request);
  expect(formatTranscript(requireRun(columns))).toEqual(['User: Fix it.', 'Tool: shell(make)', 'Assistant: Done.']);
});

/**
 * Tests how the story view summarizes a four-turn conversation from a `GET /api/v1/turns` response. `rewritten` means
 * that the agent changed the chat history, and `kept` only some `of` its earlier messages.
 */
import { expect, test } from 'vitest';
import { ConversationReader } from '../../src/otlp/agents/conversation.ts';
import { toTurnSteps } from '../../src/otlp/agents/turn.ts';
import { runSync } from '../../src/platform/executor.ts';
import { describeCost } from '../../ui/trace/agents/cost.tsx';
import {
  summarizeStory,
  getTimeRange,
  summarizeTurn,
  sumStoryTokens,
  type StoryTrace,
} from '../../ui/views/story/turn-summary.ts';
import { decodeTurnSpans } from '../support/agents/read-spans.ts';
import { ConversationGenerator } from '../support/agents/conversation-generator.ts';
import { SeededRandom } from '../support/seeded-random.ts';

const conversation = new ConversationReader();
const traces = new ConversationGenerator('semconv', new SeededRandom(1), { startMs: 1_798_000_000_000 })
  .generateAllTurns()
  .map((turn): StoryTrace => {
    const spans = decodeTurnSpans(turn);
    const { steps, ...summary } = runSync(conversation.readSteps(spans));
    const [first] = spans.toSorted((a, b) => Number(a.startTimeUnixNano - b.startTimeUnixNano));
    const identity = { traceId: turn.traceId, startNs: `${first?.startTimeUnixNano}`, durationNs: '4000000000' };
    return {
      ...{ ...identity, root: null, spans: spans.length, errors: 0, services: [], ...summary },
      steps: [...toTurnSteps(spans, steps)],
    };
  });

test('extracts the question, tools and answer of each turn', () => {
  const summary = traces.map((trace) => {
    const { question, tools, answer, rewritten } = summarizeTurn(trace);
    return [question, tools.map(({ name, error }) => (error === null ? name : `✕ ${name}`)), answer, rewritten];
  });
  expect(summary).toMatchInlineSnapshot(`
    [
      [
        "My order 4711 has not arrived. Where is it?",
        [
          "find_order",
          "track_parcel",
        ],
        "Your grinder is at the depot in **Lübeck** since Sunday. It should reach you tomorrow.",
        null,
      ],
      [
        "Then I want my money back. <img src=x onerror="document.title=1"></div><script>alert(1)</script>",
        [
          "refund_checker",
          "read_policy",
        ],
        "I cannot refund a parcel that is on its way. I can offer you 10 EUR for the delay: shall I?",
        null,
      ],
      [
        "Fine, do that.",
        [
          "✕ pay_credit",
          "pay_credit",
        ],
        "The card did not work, so here is a voucher: \`KAFFEE-10\`.",
        null,
      ],
      [
        "Thanks! 谢谢 🙏",
        [],
        "You are welcome.",
        {
          "kept": 1,
          "of": 17,
        },
      ],
    ]
  `);
});

test('collapses consecutive calls of a tool that have the same outcome', () => {
  const [step] = traces[0]?.steps.filter(({ tool }) => tool !== null) ?? [];
  const steps = ['', '', 'exit 1', ''].flatMap((error) =>
    step === undefined ? [] : [{ ...step, error: error || null }],
  );
  expect(summarizeTurn({ steps }).tools.map(({ error, count }) => [error, count])).toEqual([
    [null, 2],
    ['exit 1', 1],
    [null, 1],
  ]);
});

test('summarizes the turns, failures and token usage', () => {
  expect(summarizeStory(traces)).toBe('4 turns with support over 1 min 34 s. 1 tool call failed.');
  expect(summarizeStory(traces, true)).toMatch(/^The first 4 turns /);
  expect(summarizeStory(traces.map((trace) => ({ ...trace, steps: [] })))).toBe(
    '4 traces over 1 min 34 s, oldest first.',
  );
  const allFailed = traces.map((trace) => ({
    ...trace,
    steps: trace.steps.map((step) => ({ ...step, error: '503' })),
  }));
  expect(summarizeStory(allFailed)).toMatch(/ 4 turns ended in a model error/);
  expect(summarizeTurn(allFailed[3] ?? { steps: [] }).modelError).toBe('503');
  expect(summarizeStory([...traces.slice(0, 3), ...allFailed.slice(3)])).toMatch(/ 1 turn ended in a model error/);
  expect(sumStoryTokens(traces).read).toBe(traces.reduce((sum, { tokens }) => sum + tokens.read, 0));
  expect(getTimeRange([])).toEqual({ from: '0', to: '1' });
});

test('names a model that has no price instead of treating it as free', () => {
  const priced = { model: 'a', cost: 0.0042, unpriced: { calls: 0 } };
  const unpriced = { model: 'b', cost: null, unpriced: { calls: 2 } };
  expect(describeCost([priced])).toBe('Estimated cost: $0.0042.');
  expect(describeCost([{ ...priced, cost: 3 }, unpriced])).toBe(
    'Estimated cost: at least $3.00. No price is known for b. Add prices with --prices.',
  );
  expect(describeCost([priced], true)).toBe('Estimated cost: at least $0.0042.');
  expect(describeCost([])).toBe('');
});

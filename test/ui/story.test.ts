/** A conversation of four traces in short, from the answer of `GET /api/v1/turns`. */
import { expect, test } from 'vitest';
import { Conversation } from '../../src/otlp/agents/conversation.ts';
import { turnSteps } from '../../src/otlp/agents/turn.ts';
import { finish } from '../../src/platform/executor.ts';
import { describeCost } from '../../ui/trace/agents/cost.tsx';
import { storySentence, timeOf, toldOf, tokensOf, type ToldTrace } from '../../ui/views/story/told.ts';
import { spansOf } from '../support/agents/read-spans.ts';
import { Talk } from '../support/agents/talk.ts';
import { SeededRandom } from '../support/seeded-random.ts';

const conversation = new Conversation();
const traces = new Talk('semconv', new SeededRandom(1), { startMs: 1_798_000_000_000 }).all().map((turn): ToldTrace => {
  const spans = spansOf(turn);
  const { steps, ...told } = finish(conversation.reading(spans));
  const [first] = spans.toSorted((a, b) => Number(a.startTimeUnixNano - b.startTimeUnixNano));
  const about = { traceId: turn.traceId, startNs: `${first?.startTimeUnixNano}`, durationNs: '4000000000' };
  return {
    ...{ ...about, root: null, spans: spans.length, errors: 0, services: [], ...told },
    steps: [...turnSteps(spans, steps)],
  };
});

test('each turn has its question, its tools and its answer', () => {
  const told = traces.map((trace) => {
    const { question, tools, answer, rewritten } = toldOf(trace);
    return [question, tools.map(({ name, error }) => (error === null ? name : `✕ ${name}`)), answer, rewritten];
  });
  expect(told).toMatchInlineSnapshot(`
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

test('a tool that is called again and again is named once', () => {
  const [step] = traces[0]?.steps.filter(({ tool }) => tool !== null) ?? [];
  const steps = ['', '', 'exit 1', ''].flatMap((error) =>
    step === undefined ? [] : [{ ...step, error: error || null }],
  );
  expect(toldOf({ steps }).tools.map(({ error, count }) => [error, count])).toEqual([
    [null, 2],
    ['exit 1', 1],
    [null, 1],
  ]);
});

test('the first sentences say what happened, and what was used', () => {
  expect(storySentence(traces)).toBe('support answered 4 times in 1 min 34 s, and a tool failed once.');
  expect(storySentence(traces.map((trace) => ({ ...trace, steps: [] })))).toBe(
    '4 traces in 1 min 34 s, the oldest first.',
  );
  const silent = traces.map((trace) => ({ ...trace, steps: trace.steps.map((step) => ({ ...step, error: '503' })) }));
  expect(storySentence(silent)).toMatch(/^support gave no answer in/);
  expect(toldOf(silent[3] ?? { steps: [] }).unanswered).toBe('503');
  expect(storySentence([...traces.slice(0, 3), ...silent.slice(3)])).toMatch(/^support answered 3 of 4 times in/);
  expect(tokensOf(traces).read).toBe(traces.reduce((sum, { tokens }) => sum + tokens.read, 0));
  expect(timeOf([])).toEqual({ from: '0', to: '1' });
});

test('a model without a price is named, and never costs 0', () => {
  const priced = { model: 'a', cost: 0.0042, unpriced: { calls: 0 } };
  const unpriced = { model: 'b', cost: null, unpriced: { calls: 2 } };
  expect(describeCost([priced])).toBe('The tokens cost about $0.0042.');
  expect(describeCost([{ ...priced, cost: 3 }, unpriced])).toBe(
    'The tokens cost more than $3.00. No price is known for b: the file of --prices can have it.',
  );
  expect(describeCost([priced], true)).toBe('The tokens cost more than $0.0042.');
  expect(describeCost([])).toBe('');
});

/** One conversation, as recorded by ten SDKs. Each must produce the same steps and the true token counts. */
import { expect, test } from 'vitest';
import {
  ConversationReader,
  type ConversationStep,
  type TracedSpan,
  type TraceSteps,
} from '../../../src/otlp/agents/conversation.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { type SdkFormatName, sdkFormatNames } from '../../support/agents/sdk-formats.ts';
import { decodeTurnSpans } from '../../support/agents/read-spans.ts';
import { formatStep } from '../../support/agents/format-step.ts';
import { ConversationGenerator, type TurnTrace } from '../../support/agents/conversation-generator.ts';
import { SeededRandom } from '../../support/seeded-random.ts';

const startMs = 1_798_000_000_000;
const generateTurns = (sdkFormat: SdkFormatName): TurnTrace[] =>
  new ConversationGenerator(sdkFormat, new SeededRandom(1), { startMs }).generateAllTurns();

function readSteps(traces: readonly TurnTrace[]): TraceSteps[] {
  const conversation = new ConversationReader();
  return traces.map((trace) => runSync(conversation.readSteps(decodeTurnSpans(trace))));
}

test.each(sdkFormatNames)('%s: counts each token once', (sdkFormat) => {
  const traces = generateTurns(sdkFormat);
  const actual = readSteps(traces).map(({ tokens, steps }) => ({
    ...{ input: tokens.read, output: tokens.written, tools: steps.filter(({ tool }) => tool !== null).length },
    ...(sdkFormat === 'langsmith' ? {} : { cached: tokens.cached }),
  }));
  expect(actual).toEqual(
    traces.map(({ expectedUsage: { input, output, cached, tools } }) => ({
      ...{ input, output, tools },
      // LangSmith does not send cached token counts.
      ...(sdkFormat === 'langsmith' ? {} : { cached }),
    })),
  );
});

const expectedTranscript = readSteps(generateTurns('semconv')).map(({ steps }) => steps.map(formatStep));

test('reads the steps of a conversation', () => {
  expect(expectedTranscript).toMatchInlineSnapshot(`
    [
      [
        "system: You are the support agent of a coffee shop.
    <rules>
      Never promise more than <limit>50 EUR</limit>.
    </rules>
    user: My order 4711 has not arrived. Where is it?
    assistant: find_order({"order":4711})",
        "find_order({"order":4711}) = {"id":4711,"items":[{"price":129.5,"sku":"grinder"}],"parcel":"ZX-88"}",
        "assistant: track_parcel({"parcel":"ZX-88"})",
        "track_parcel({"parcel":"ZX-88"}) = {"city":"Lübeck","since":"2026-12-20","state":"at the depot"}",
        "assistant: Your grinder is at the depot in **Lübeck** since Sunday. It should reach you tomorrow.",
      ],
      [
        "user: Then I want my money back. <img src=x onerror="document.title=1"></div><script>alert(1)</script>
    assistant: refund_checker({"question":"May order 4711 be refunded? It costs 129.50 EUR."})",
        "refund_checker({"question":"May order 4711 be refunded? It costs 129.50 EUR."}) = "No: the parcel moves. Offer 10 EUR."",
        "system: You check refunds.
    user: May order 4711 be refunded? It costs 129.50 EUR.
    assistant: read_policy({"topic":"refund"})",
        "read_policy({"topic":"refund"}) = "| from | to | decides |\\n|---|---|---|\\n| 0 | 50 | agent |"",
        "assistant: No: the parcel moves. Offer 10 EUR.",
        "assistant: I cannot refund a parcel that is on its way. I can offer you 10 EUR for the delay: shall I?",
      ],
      [
        "user: Fine, do that.",
        "assistant: pay_credit({"amount":10,"order":4711})",
        "pay_credit({"amount":10,"order":4711}) = "card declined: the account is closed"",
        "assistant: pay_credit({"amount":10,"order":4711,"to":"voucher"})",
        "pay_credit({"amount":10,"order":4711,"to":"voucher"}) = {"until":"2027-12-31","voucher":"KAFFEE-10"}",
        "assistant: The card did not work, so here is a voucher: \`KAFFEE-10\`.",
      ],
      [
        "user: Order 4711 is late. The customer has a voucher.
    user: Thanks! 谢谢 🙏
    assistant: You are welcome.",
      ],
    ]
  `);
});

test.each(sdkFormatNames.filter((sdkFormat) => sdkFormat !== 'claude-code'))(
  '%s: produces the same steps as the semantic conventions',
  (sdkFormat) => {
    expect(readSteps(generateTurns(sdkFormat)).map(({ steps }) => steps.map(formatStep))).toEqual(expectedTranscript);
  },
);

test.each(sdkFormatNames.filter((sdkFormat) => sdkFormat !== 'claude-code'))(
  '%s: detects that only the fourth turn rewrote the history',
  (sdkFormat) => {
    const rewritten = readSteps(generateTurns(sdkFormat)).map(({ steps }) =>
      steps.flatMap((step) => step.rewritten ?? []),
    );
    expect(rewritten.slice(0, 3)).toEqual([[], [], []]);
    expect(rewritten[3]).toEqual([{ kept: 1, of: expect.any(Number) }]);
  },
);

/**
 * Reads one model call per history, each in its own trace, and returns the detected rewrites. The first string of a
 * history is the system prompt. A rewrite means that only `kept` of the `of` earlier messages were resent unchanged.
 */
function detectRewrites(...histories: readonly (readonly string[])[]): (ConversationStep['rewritten'] | undefined)[] {
  const conversation = new ConversationReader();
  return histories.map((texts, callIndex) => {
    const messages = texts.map((content, index) => ({ role: index === 0 ? 'system' : 'user', content }));
    const attributes = [
      ['gen_ai.operation.name', 'chat'],
      ['gen_ai.input.messages', JSON.stringify(messages)],
    ] as const;
    const span = {
      spanId: `s${callIndex}`,
      parentSpanId: '',
      startTimeUnixNano: BigInt(callIndex),
      endTimeUnixNano: BigInt(callIndex),
      droppedAttributesCount: 0,
    };
    const job = conversation.readSteps([
      { ...span, name: 'chat', attributes, events: [], status: { code: 0, message: '' } },
    ]);
    return runSync(job).steps[0]?.rewritten;
  });
}

test('detects a rewrite on every call if the instructions contain the time', () => {
  expect(detectRewrites(['It is 10:01.', 'a'], ['It is 10:02.', 'a', 'b'])).toEqual([null, { kept: 0, of: 2 }]);
});

test('does not treat a separate call that generates a title as a rewrite', () => {
  const title = ['Find a title.', 'x'];
  expect(detectRewrites(['Help.', 'a'], title, ['Help.', 'a', 'b'], title)).toEqual([null, null, null, null]);
});

test('merges the client and server spans of a tool into one step, and identifies a failed descendant', () => {
  const span = (spanId: string, parentSpanId: string, tool: string | null, code = 0): TracedSpan => ({
    ...{
      spanId,
      parentSpanId,
      startTimeUnixNano: BigInt(spanId),
      endTimeUnixNano: BigInt(spanId),
      droppedAttributesCount: 0,
      events: [],
    },
    ...{ name: 'x', attributes: tool === null ? [] : [['gen_ai.tool.name', tool]], status: { code, message: '' } },
  });
  const spans = [span('1', '', 'pay', 2), span('2', '1', 'pay', 2), span('3', '2', null, 2), span('4', '3', null, 2)];
  const { steps } = runSync(new ConversationReader().readSteps([...spans, span('5', '2', null)]));
  expect(steps).toMatchObject([{ spanId: '1', tool: { name: 'pay' }, failedBelow: '4' }]);
});

test.each([
  [false, false, true],
  [false, true, true],
  [true, true, true],
])('shows the messages of nested model spans once (with content: %s, %s, %s)', (...layers) => {
  const content = { 'gen_ai.prompt': 'Hi', 'gen_ai.completion': 'Hello' };
  const spans = layers.map((hasContent, depth): TracedSpan => ({
    ...{ spanId: `s${depth + 1}`, parentSpanId: `s${depth}`, startTimeUnixNano: 0n, endTimeUnixNano: 1n },
    ...{ name: 'chat', events: [], droppedAttributesCount: 0, status: { code: 0, message: '' } },
    attributes: [['gen_ai.operation.name', 'chat'], ...(hasContent ? Object.entries(content) : [])],
  }));
  const { steps } = runSync(new ConversationReader().readSteps(spans));
  expect(steps.map(formatStep)).toEqual(['user: Hi\nassistant: Hello']);
});

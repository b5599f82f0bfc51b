/** The traces of the sample shop's agent lead from a customer's question to the failing service. */
import { expect, test } from 'vitest';
import { encodeSampleExport, type SampleSpans, createSampleShop } from '../../../src/cli/dev/sample/sample-traces.ts';
import { SeededRandom } from '../../../src/cli/dev/sample/seeded-random.ts';
import { SupportAgent } from '../../../src/cli/dev/sample/support-agent.ts';
import { ConversationReader } from '../../../src/otlp/agents/conversation.ts';
import { toTurnSteps } from '../../../src/otlp/agents/turn.ts';
import { decodeTrace } from '../../../src/otlp/read-trace.ts';
import { runSync } from '../../../src/platform/executor.ts';

test('the first conversation contains a question, tool calls, and the failed payment behind one of them', () => {
  const random = new SeededRandom(1);
  const shop = createSampleShop(random);
  const agent = new SupportAgent(shop, random);
  const conversation = new ConversationReader();
  const [first = [], second = []] = [1, 2].map(() => {
    const sampleSpans: SampleSpans = new Map();
    shop.encodeTrace(agent.nextTurn(), 1_798_000_000_000, sampleSpans);
    const spans = decodeTrace(encodeSampleExport(sampleSpans));
    return [...toTurnSteps(spans, runSync(conversation.readSteps(spans)).steps)];
  });
  expect(first.map(({ tool }) => tool?.name ?? null)).toEqual([null, 'find_order', null, 'place_order', null]);
  // `said` holds the new messages of a step, and `failedBelow` is the deepest failed span under a tool call.
  expect(first[0]?.said[1]?.parts).toMatchObject([
    { kind: 'text', text: expect.stringContaining('Please send me the same') },
  ]);
  expect(first[3]).toMatchObject({
    error: 'card declined (UpstreamError)',
    failedBelow: { service: 'payment', name: 'Charge' },
  });
  expect(second.map(({ error }) => error)).toEqual([null, null, null]);
  // Each model call resends the earlier messages unchanged.
  expect([...first, ...second].every(({ rewritten }) => rewritten === null)).toBe(true);
});

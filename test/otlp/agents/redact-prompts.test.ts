/** `--redact-prompts` on the spans of ten SDKs: no message content remains, and token counts stay correct. */
import { expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { ConversationReader } from '../../../src/otlp/agents/conversation.ts';
import { decodeJsonExport } from '../../../src/otlp/json/json-decode.ts';
import { decodeTrace } from '../../../src/otlp/read-trace.ts';
import { Redactor } from '../../../src/otlp/redaction/redactor.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { sdkFormatNames } from '../../support/agents/sdk-formats.ts';
import { ConversationGenerator } from '../../support/agents/conversation-generator.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { encodeSpansAsExport } from '../bytes.ts';

const rules = { remove: [], hash: [], hashKey: new Uint8Array(0), cards: false, prompts: true };

function redact(request: Uint8Array): Uint8Array {
  const redactor = new Redactor(rules);
  const { request: bytes, walked } = runSync(redactor.redact({ request, walked: walkExportSync(request, limits) }));
  const { spanCount, spans } = walked;
  return encodeSpansAsExport(
    ...Array.from({ length: spanCount }, (_, row) => bytes.subarray(spans.start[row], spans.end[row])),
  );
}

test.each(sdkFormatNames)('%s: removes all content, and keeps token counts and tool calls', (sdkFormat) => {
  const generator = new ConversationGenerator(sdkFormat, new SeededRandom(3), { startMs: 1_798_000_000_000 });
  for (const { body, expectedUsage } of generator.generateAllTurns()) {
    const { request } = decodeJsonExport(Buffer.from(JSON.stringify(body)));
    const bytes = Buffer.from(redact(request));
    // Excerpts from the instructions, prompts, reasoning, tool arguments, tool results and responses.
    const excerpts = [
      'coffee shop',
      'not arrived',
      'Pay the credit',
      '"voucher"',
      'KAFFEE-10',
      'grinder',
      'Offer 10',
      'Thanks!',
    ];
    expect(excerpts.filter((text) => bytes.includes(text))).toEqual([]);
    const { tokens, steps } = runSync(new ConversationReader().readSteps(decodeTrace(bytes)));
    expect([tokens.read, tokens.written]).toEqual([expectedUsage.input, expectedUsage.output]);
    expect(steps.filter(({ tool }) => tool !== null)).toHaveLength(expectedUsage.tools);
  }
});

test('keeps attributes with the same names on spans and events that are not GenAI', () => {
  const { request } = decodeJsonExport(
    Buffer.from(
      JSON.stringify({
        resourceSpans: [
          {
            scopeSpans: [
              {
                spans: [
                  {
                    ...{ traceId: 'ab'.repeat(16), spanId: 'ab'.repeat(8), name: 'x' },
                    attributes: [{ key: 'message', value: { stringValue: 'kept here' } }],
                    events: [{ name: 'log', attributes: [{ key: 'content', value: { stringValue: 'and there' } }] }],
                  },
                ],
              },
            ],
          },
        ],
      }),
    ),
  );
  const bytes = Buffer.from(redact(request));
  expect([bytes.includes('kept here'), bytes.includes('and there')]).toEqual([true, true]);
});

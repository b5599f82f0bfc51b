/** In Tempo's API, `durationMs` is a uint32, which a trace with a wrong timestamp can exceed. */
import { expect, onTestFinished, test } from 'vitest';
import { getJson, sendSpans, toNs } from '../../support/json-spans.ts';
import { TestNode } from '../test-node.ts';

test('a search keeps durationMs within uint32 if a trace has a span dated 1970', async () => {
  const node = await TestNode.start();
  onTestFinished(() => node.stop());
  const startNs = toNs(Date.now() - 60_000);
  await sendSpans(node.url, [
    { trace: 't', id: 'a', startNs, endNs: startNs + 1n },
    { trace: 't', id: 'b', parent: 'a', startNs: startNs / 1_000n, endNs: startNs / 1_000n + 1n },
  ]);
  expect(await getJson(`${node.url}/tempo/api/search`, { q: '{}' })).toMatchObject({
    traces: [{ durationMs: 2 ** 32 - 1 }],
  });
});

/**
 * The index summarizes at most 8,192 span names for each range of log entries. A service whose span names contain IDs
 * can fill that summary, but must not hide other services by doing so.
 */
import { expect, onTestFinished, test } from 'vitest';
import { sendSpans, toNs } from '../../support/json-spans.ts';
import { TestNode } from '../test-node.ts';

test('lists a service whose first span arrives after the summary is full', async () => {
  const node = await TestNode.start();
  onTestFinished(() => node.stop());
  const times = { trace: 't', startNs: toNs(Date.now() - 1_000), endNs: toNs(Date.now()) };
  for (let batch = 0; batch < 42; batch += 1) {
    const ids = Array.from({ length: 200 }, (_, index) => `${batch}-${index}`);
    await sendSpans(
      node.url,
      ids.map((id) => ({ ...times, id, service: 'noisy', name: `GET /users/${id}` })),
    );
  }
  await sendSpans(node.url, [{ ...times, id: 'late', service: 'late' }]);

  const response = await fetch(`${node.url}/tempo/api/search/tag/service.name/values`);
  expect(await response.json()).toMatchObject({ tagValues: ['late', 'noisy'] });
});

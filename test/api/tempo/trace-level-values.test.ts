/** As in Tempo, `q` restricts the values of trace-level fields too. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { getJson, sendSpans, toNs } from '../../support/json-spans.ts';
import { TestNode } from '../test-node.ts';

const startMs = Date.now() - 60_000;
const times = { startNs: toNs(startMs), endNs: toNs(startMs + 1) };

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start();
  await sendSpans(node.url, [
    { trace: 'a', id: 'checkout', service: 'shop', ...times },
    { trace: 'a', id: 'debit', parent: 'checkout', service: 'bank', ...times },
    { trace: 'b', id: 'report', service: 'cron', ...times },
  ]);
});
afterAll(async () => node.stop());

test.each([
  ['rootName', '{}', ['checkout', 'report']],
  ['rootName', '{ resource.service.name = "bank" }', ['checkout']],
  ['rootName', '{ resource.service.name = "bank" && name = ', ['checkout']],
  ['rootName', '{ rootServiceName = "cron" }', ['report']],
  ['rootName', '{ name = "refund" }', []],
  ['rootServiceName', '{ name = "debit" }', ['shop']],
  ['span:childCount', '{ name = "checkout" }', ['1']],
])('lists the values of %s for %s', async (tag, q, expected) => {
  const { tagValues } = await getJson<{ tagValues: { value: string }[] }>(
    `${node.url}/tempo/api/v2/search/tag/${tag}/values`,
    { q },
  );
  expect(tagValues.map(({ value }) => value)).toEqual(expected);
});

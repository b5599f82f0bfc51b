/** The proof route reports in `unproven` how many stored spans of a trace its Merkle proof does not cover yet. */
import { afterAll, expect, onTestFinished, test } from 'vitest';
import { hourMs } from '../../../src/common/units.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { deriveTraceId, getJson, sendSpans } from '../../support/json-spans.ts';
import { eventually } from '../../support/quorate-client.ts';
import { TestNode } from '../test-node.ts';

const location = createTestDirectory('proof-routes', afterAll);

test('counts the unproven spans on every page of a trace', async () => {
  // No span is archived during the test, and each export becomes a separate page of the lookup.
  const archive = { location, everyMs: 24 * hourMs, keep: [], proofs: true, duckdb: null };
  const node = await TestNode.start({ archive, lookupBlocksMax: 1 });
  onTestFinished(() => node.stop());
  for (const id of ['a', 'b', 'c']) await sendSpans(node.url, [{ trace: 't', id, startNs: 1n, endNs: 2n }]);
  const url = `${node.url}/api/v1/cluster/proofs/${deriveTraceId('t')}`;
  await eventually('the archiver to start', async () => (await fetch(url)).ok);
  expect(await getJson(url)).toMatchObject({ proof: null, unproven: 3 });
});

test('counts spans that share an ID separately, and a resent span once', async () => {
  const node = await TestNode.start({
    archive: {
      location: createTestDirectory('proof-routes'),
      everyMs: 24 * hourMs,
      keep: [],
      proofs: true,
      duckdb: null,
    },
    lookupBlocksMax: 1,
  });
  onTestFinished(() => node.stop());
  const span = { trace: 't', id: 'shared', startNs: 1n, endNs: 2n };
  for (const variant of [span, span, { ...span, endNs: 3n }, { ...span, service: 'other' }])
    await sendSpans(node.url, [variant]);
  const url = `${node.url}/api/v1/cluster/proofs/${deriveTraceId('t')}`;
  await eventually('the archiver to start', async () => (await fetch(url)).ok);
  expect(await getJson(url)).toMatchObject({ proof: null, unproven: 3 });
});

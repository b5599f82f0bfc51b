/** A gateway omits the stored traces whose missing span may have expired in another cell, and reports that omission. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { dayMs } from '../../../src/common/units.ts';
import { runCli } from '../../cli/run-quorate.ts';
import { FederatedCells } from '../../gateway/federation/federated-cells.ts';
import { getJson, sendSpans } from '../../support/json-spans.ts';
import { trimLog } from '../../support/trim-log.ts';
import { fetchAggregate } from '../query/aggregate-client.ts';
import { TestNode } from '../test-node.ts';
import { createSpan, fetchExport } from './report-client.ts';

const toUnbooked = (service: string): string => `{service:${service}} !{service:ledger}`;
const undecided = expect.stringContaining('omits stored traces') as unknown;
let cells: FederatedCells;

beforeAll(async () => {
  const [first, other] = await Promise.all([TestNode.start(), TestNode.start()]);
  await sendSpans(first.url, [createSpan('expired', 'ledger', Date.now())]);
  const { appliedIndex } = await getJson<{ appliedIndex: number }>(`${first.url}/api/v1/cluster`);
  await first.stopAndKeepData();
  await trimLog(first.dataDir, appliedIndex);
  await sendSpans(other.url, [
    createSpan('imported', 'import', Date.now() - 10 * dayMs),
    createSpan('recent', 'pay', Date.now() + 1_000),
  ]);
  cells = await FederatedCells.fromNodes([await TestNode.start({}, first.dataDir), other]);
});
afterAll(() => cells.stop());

test('an export without a start is incomplete if it omits an imported trace', async () => {
  const q = toUnbooked('import');
  expect(await fetchExport(cells.url, 'spans', { q })).toMatchObject({
    rows: 0,
    isComplete: false,
    warnings: expect.arrayContaining([undecided]),
  });
  expect(await runCli(['trace', 'export', q, '--url', cells.url])).toMatchObject({ code: 1, stderr: undecided });
});

test('an export without a start is complete if it omits no stored trace', async () => {
  expect(await fetchExport(cells.url, 'spans', { q: toUnbooked('pay') })).toMatchObject({ rows: 1, isComplete: true });
  expect(await fetchExport(cells.url, 'spans', { q: 'service:import' })).toMatchObject({ rows: 1, isComplete: true });
});

test('an aggregation and a search name the omission', async () => {
  const q = toUnbooked('import');
  expect((await fetchAggregate(cells.url, { q, from: 'now-20d' })).warnings).toContainEqual(undecided);
  const { gaps } = await getJson<{ gaps: string[] }>(`${cells.url}/api/v1/traces`, { q });
  expect(gaps).toEqual(expect.arrayContaining(['expired', 'expired; undecided=true']));
  for (const flags of [[], ['--json']]) {
    const { stdout, stderr } = await runCli(['trace', 'search', q, ...flags, '--url', cells.url]);
    expect(stdout + stderr).toEqual(undecided);
  }
});

/** Retention moves spans from the log to the archive while a report reads both. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { hourMs } from '../../../src/common/units.ts';
import { ArchiveScan } from '../../../src/service/archive/archive-scan/archive-scan.ts';
import { waitUntilArchived } from '../../support/archived-node.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { sendSpans, toNs } from '../../support/json-spans.ts';
import { eventually } from '../../support/quorate-client.ts';
import { TestNode } from '../test-node.ts';

test.each([
  ['was archived before the report began', true],
  ['is archived during the report', false],
])('a span that %s and then expires is counted once', async (_, isArchivedFirst) => {
  const archive = { location: createTestDirectory('expiry-during-reports'), everyMs: 1_000, keep: [], duckdb: null };
  const node = await TestNode.start({ archive, archiveMarginMs: 500 }, undefined, undefined, {
    ageMs: 4_000,
    bytes: null,
  });
  onTestFinished(() => node.stop());
  const send = (trace: string) =>
    sendSpans(node.url, [{ trace, id: 'root', startNs: toNs(Date.now()), endNs: toNs(Date.now()) }]);
  const range = new URLSearchParams({ from: new Date(Date.now() - hourMs).toISOString(), measure: 'count' });
  const count = async (flags: string): Promise<string> => {
    const response = await fetch(`${node.url}/api/v1/export/groups?${String(range)}&${flags}`);
    return `${response.status} ${(await response.text()).trim().split(/\r?\n/).slice(1).join()}`;
  };
  const isInLog = async (): Promise<boolean> =>
    (await (await fetch(`${node.url}/api/v1/traces`)).text()).includes('traceId');
  await send('first');
  await waitUntilArchived(node, 1);
  await send('second');
  if (isArchivedFirst) await waitUntilArchived(node, 2);
  const spy = vi.spyOn(ArchiveScan.prototype, 'run').mockImplementationOnce(async function (
    this: ArchiveScan,
    ...args
  ) {
    spy.mockRestore();
    await eventually('the expiry', async () => !(await isInLog()));
    return this.run(...args);
  });
  const result = await count('archive=true');
  expect(await isInLog()).toBe(false);
  expect(result).toBe('200 2');
  expect(await count('archive=true')).toBe('200 2');
});

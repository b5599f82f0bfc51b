/** The table in `quorate cluster status` that shows how far each node has converted its log into columnar packs. */
import { expect, test } from 'vitest';
import { formatPacking } from '../../../../src/cli/commands/cluster/packing-status.ts';
import type { PackingStatus } from '../../../../src/replication/maintenance/packer.ts';

const idle: PackingStatus = {
  state: 'on',
  afterMs: 300_000,
  packCount: 0,
  bytes: 0,
  entryBytes: 0,
  pendingBytes: 0,
  error: null,
};
const packed: PackingStatus = { ...idle, packCount: 3_100, bytes: 1.2e9, entryBytes: 3.6e9 };

test('shows the progress of each node, including nodes that do not report it', () => {
  const text = formatPacking([
    { id: 'n1', packing: packed },
    { id: 'n2', packing: { ...packed, pendingBytes: 500 } },
    { id: 'n3', packing: { ...packed, state: 'off', afterMs: null } },
    { id: 'n4', packing: { ...idle, state: 'waiting', pendingBytes: 5e9 } },
    { id: 'n5', packing: null },
  ]);
  expect(text?.split('\n').map((line) => line.split(/ {2,}/))).toEqual([
    ['ID', 'PACKING', 'PACKS', 'SIZE', 'ORIGINAL', 'PENDING', 'DONE'],
    ['n1', 'after 5m', '3100', '1.2 GB', '3.6 GB', '0 bytes', '100%'],
    ['n2', 'after 5m', '3100', '1.2 GB', '3.6 GB', '500 bytes', '99%'],
    ['n3', 'off', '3100', '1.2 GB', '3.6 GB', '-', '-'],
    ['n4', 'waiting for the format upgrade', '0', '0 bytes', '0 bytes', '5.0 GB', '0%'],
    ['n5', '-', '-', '-', '-', '-', '-'],
  ]);
});

test('distinguishes a failure that stops packing from one that is retried', () => {
  const text = formatPacking([
    { id: 'n1', packing: { ...idle, state: 'failed', error: 'entry 7 differs' } },
    { id: 'n2', packing: { ...idle, error: 'disk error' } },
  ]);
  expect(text).toMatch(/^packing on n1 .*restarts: entry 7 differs$/m);
  expect(text).toMatch(/^packing on n2 .*retried: disk error$/m);
});

test('shows nothing for a new cluster, or for versions without packs', () => {
  expect(formatPacking([{ id: 'n1', packing: idle }])).toBeNull();
  expect(formatPacking([{ id: 'n1', packing: null }])).toBeNull();
});

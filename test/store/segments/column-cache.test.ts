import { expect, test } from 'vitest';
import { MiB } from '../../../src/common/units.ts';
import { crc32 } from '../../../src/platform/digest.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { ColumnCache } from '../../../src/store/segments/column-cache.ts';

const createScope = (resource: string, scope = '') => ({
  resourceBytes: Buffer.from(resource),
  scopeBytes: Buffer.from(scope),
});

test('a small cache shares a thousand scopes between segments', () => {
  const { internScope } = new ColumnCache(MiB).beginScan();
  const internAll = () => Array.from({ length: 1_000 }, (_, pod) => internScope(createScope(`${pod}`.padStart(500))));
  expect(new Set([...internAll(), ...internAll()]).size).toBe(1_000);
});

test('scopes with equal checksums stay distinct', () => {
  const { internScope } = new ColumnCache(MiB).beginScan();
  const [left, right] = ['plumless', 'buckeroo'];
  expect(crc32(Buffer.from(left))).toBe(crc32(Buffer.from(right)));
  const scopes = [createScope(left, left), createScope(left, right), createScope(right, right)];
  expect(scopes.map(internScope)).toEqual(scopes);
});

test('a scan that far exceeds the cache leaves the columns of a recent query cached', () => {
  const cache = new ColumnCache(100 * MiB);
  const segments = Array.from({ length: 1_000 }, (_, id) => ({ id, first: asIndex(id), last: asIndex(id) }));
  const countHits = (key: string, segmentCount: number): number => {
    const scan = cache.beginScan();
    const misses = segments.slice(0, segmentCount).filter((segment) => scan.get(segment, key) === undefined);
    for (const segment of misses) scan.add(segment, key, { memoryBytes: MiB });
    return segmentCount - misses.length;
  };
  countHits('stale', 40);
  countHits('dashboard', 50);
  countHits('huge', 1_000);
  expect(countHits('dashboard', 50)).toBe(50);
});

import { expect, test } from 'vitest';
import { MiB } from '../../../src/common/units.ts';
import { crc32 } from '../../../src/platform/digest.ts';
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

import { expect, test } from 'vitest';
import { getScope } from '../../../src/store/blocks/scope-table.ts';
import { CorruptionError } from '../../../src/store/storage-errors.ts';

test('a span that names a scope that its block lacks is damage, which a reader can pass over', () => {
  const scope = { resourceBytes: new Uint8Array(), scopeBytes: new Uint8Array() };
  expect(getScope([scope], 0)).toBe(scope);
  expect(() => getScope([scope], 1)).toThrow(CorruptionError);
});

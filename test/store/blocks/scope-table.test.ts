import { expect, test } from 'vitest';
import { getScope } from '../../../src/store/blocks/scope-table.ts';
import { CorruptionError } from '../../../src/store/storage-errors.ts';

test('a reference to a missing scope is reported as corruption', () => {
  const scope = { resourceBytes: new Uint8Array(), scopeBytes: new Uint8Array() };
  expect(getScope([scope], 0)).toBe(scope);
  expect(() => getScope([scope], 1)).toThrow(CorruptionError);
});

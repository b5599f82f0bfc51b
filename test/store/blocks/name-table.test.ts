/** Different names get different IDs, even if their hashes collide. */
import { expect, test } from 'vitest';
import { NameTable } from '../../../src/store/blocks/name-table.ts';
import { toStoredService } from '../../../src/store/blocks/series-labels.ts';
import { toDataView } from '../../../src/store/record.ts';

test.each([
  ['10000', '200000'],
  [
    toStoredService({ tenant: 'eu4', service: 'shard-a-100' }),
    toStoredService({ tenant: 'eu7', service: 'shard-N-I10' }),
  ],
])('%j and %j get different IDs', (first, second) => {
  const table = new NameTable();
  const ids = [first, second, first, second].map((name) => table.add(toDataView(Buffer.from(name)), 0, name.length));
  expect(ids).toEqual([0, 1, 0, 1]);
});

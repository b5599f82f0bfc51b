/** Tests how trace lookups open packs, and share a small pool of buffers for them. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { asIndex, type LogIndex } from '../../src/raft/types.ts';
import { LookupArenaPool } from '../../src/service/lookup-arena-pool.ts';
import type { Arena } from '../../src/store/packs/arena.ts';
import type { Pack } from '../../src/store/packs/pack.ts';

/**
 * Runs a lookup on a log in which entries 0 to 99 are packed, ten per pack. Resolves with the arena (pooled buffer) of
 * each opened pack, or undefined for a pack that got none.
 */
async function lookUp(pool: LookupArenaPool, indexes: readonly number[], finish: () => Promise<unknown> = nextTurn) {
  const arenas: (Arena | undefined)[] = [];
  const openPack = async (index: LogIndex, arena?: Arena): Promise<Pack | null> => {
    if (index >= 100) return null;
    arenas.push(arena);
    return { first: index - (index % 10), last: index - (index % 10) + 9 } as Pack;
  };
  await pool.run(openPack, async (open) => {
    await Promise.all(indexes.map((index) => open(asIndex(index))));
    await finish();
  });
  return arenas;
}

test('a lookup opens each pack once', async () => {
  expect(await lookUp(new LookupArenaPool(), [1, 2, 9, 10, 15, 100])).toHaveLength(2);
});

test('concurrent lookups never share an arena, and fall back to the heap when the pool is empty', async () => {
  const pool = new LookupArenaPool();
  const arenas = (await Promise.all([1, 2, 3].map(() => lookUp(pool, [1, 11, 21])))).flat();
  const borrowed = arenas.filter((arena) => arena !== undefined);
  expect([arenas.length, borrowed.length, new Set(borrowed).size]).toEqual([9, 4, 4]);
});

test('arenas are returned by lookups that succeed, fail or find no pack', async () => {
  const pool = new LookupArenaPool();
  await lookUp(pool, [1, 100, 101]);
  await expect(lookUp(pool, [1, 11], () => Promise.reject(new Error('failed')))).rejects.toThrow('failed');
  await nextTurn();
  expect(new Set(await lookUp(pool, [1, 11, 21, 31])).size).toBe(4);
  await nextTurn();
  expect(await lookUp(pool, [1, 11, 21, 31])).not.toContain(undefined);
});

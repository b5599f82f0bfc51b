import { setImmediate as settle } from 'node:timers/promises';
import { describe, expect, test, vi } from 'vitest';
import { Semaphore } from '../../src/platform/semaphore.ts';
import { ManualClock } from '../support/manual-clock.ts';

const timeoutError = { code: 'unavailable', message: 'busy' };

function createSemaphore(permits: number): { clock: ManualClock; semaphore: Semaphore } {
  const clock = new ManualClock();
  return { clock, semaphore: new Semaphore({ clock, permits, timeoutMessage: 'busy' }) };
}

test('grants permits in FIFO order, and ignores a second release', async () => {
  const { semaphore } = createSemaphore(2);
  const holders = new Map<string, () => void>();
  for (const name of ['a', 'b', 'c', 'd'])
    void semaphore.acquire(Infinity).then((release) => holders.set(name, release));
  await settle();
  expect([...holders.keys()]).toEqual(['a', 'b']);
  holders.get('a')?.();
  holders.get('a')?.();
  await settle();
  expect([...holders.keys()]).toEqual(['a', 'b', 'c']);
});

test('a waiter is rejected at its deadline, and the permit goes to the next one', async () => {
  const { clock, semaphore } = createSemaphore(1);
  const release = await semaphore.acquire(Infinity);
  const expired = semaphore.acquire(clock.monotonicMs() + 100).catch((error: unknown) => error);
  const next = semaphore.acquire(clock.monotonicMs() + 200);
  clock.advance(100);
  expect(await expired).toMatchObject(timeoutError);
  release();
  expect(await next).toBeTypeOf('function');
});

test('a limiter holds the permit until its task resolves or rejects', async () => {
  const limit = createSemaphore(1).semaphore.createLimiter();
  const first = Promise.withResolvers<never>();
  const second = vi.fn<() => Promise<string>>().mockResolvedValue('done');
  const results = Promise.allSettled([limit(() => first.promise), limit(second)]);
  await settle();
  expect(second).not.toHaveBeenCalled();
  first.reject(new Error('failed'));
  expect(await results).toMatchObject([{ reason: { message: 'failed' } }, { value: 'done' }]);
});

test('a limiter skips a task whose deadline expired in the queue', async () => {
  const { clock, semaphore } = createSemaphore(1);
  const release = await semaphore.acquire(Infinity);
  const task = vi.fn<() => Promise<string>>().mockResolvedValue('done');
  const results = Promise.allSettled([
    semaphore.createLimiter(clock.monotonicMs() + 100)(task),
    semaphore.createLimiter()(task),
  ]);
  clock.advance(100);
  release();
  expect(await results).toMatchObject([{ reason: timeoutError }, { value: 'done' }]);
  expect(task).toHaveBeenCalledOnce();
});

describe('tenants', () => {
  /**
   * Queues one request for each space-separated selection of tenants, where `a|x` selects tenants a and x. Then
   * releases the oldest permit repeatedly, and returns the selections in the order in which they were granted.
   */
  async function listGrants(permits: number, selections: string, method: string): Promise<string> {
    const { semaphore } = createSemaphore(permits);
    const grants: string[] = [];
    const releases: (() => void)[] = [];
    for (const selection of selections.split(' ')) {
      const tenants = new Set(selection.split('|'));
      const hold = (release: () => void): void => {
        grants.push(selection);
        releases.push(release);
      };
      if (method === 'acquire') void semaphore.acquire(Infinity, tenants).then(hold);
      else void semaphore.createLimiter(Infinity, tenants)(() => new Promise<void>(hold));
    }
    for (await settle(); releases.length > 0; await settle()) releases.shift()?.();
    return grants.join(' ');
  }

  describe.each(['acquire', 'createLimiter'])('%s', (method) => {
    test.each([
      [
        'released permits go to a waiting tenant until it holds half of them',
        4,
        'a a a a a a a a b b b',
        'a a a a b b a a b a a',
      ],
      ['tenants take turns on a single permit', 1, 'a a a b b c', 'a b a c b a'],
      ['a tenant gets no extra permits by selecting other tenants too', 2, 'a a a|x a|y b', 'a a b a|x a|y'],
    ])('%s', async (_, permits, selections, grants) => {
      expect(await listGrants(permits, selections, method)).toBe(grants);
    });
  });

  test('reserved permits go only to tenants that hold no permit', async () => {
    const semaphore = new Semaphore({ clock: new ManualClock(), permits: 2, reservedPermits: 2 });
    const held: { selection: string; release: () => void }[] = [];
    const acquire = async (selections: string): Promise<string> => {
      for (const selection of selections.split(' '))
        void semaphore
          .acquire(Infinity, new Set(selection.split('|')))
          .then((release) => held.push({ selection, release }));
      return listHolders();
    };
    const release = (index: number): Promise<string> => {
      held.splice(index, 1)[0]?.release();
      return listHolders();
    };
    const listHolders = async (): Promise<string> => {
      await settle();
      return held.map(({ selection }) => selection).join(' ');
    };
    expect(await acquire('a a a a|x')).toBe('a a');
    expect(await acquire('b|c b c')).toBe('a a b|c');
    expect(await release(2)).toBe('a a b c');
    expect(await acquire('d')).toBe('a a b c');
    expect(await release(0)).toBe('a b c d');
    expect(await release(3)).toBe('a b c');
    expect(await release(2)).toBe('a b');
    expect(await release(1)).toBe('a a');
  });

  test('a tenant whose waiter has timed out does not hold up the others', async () => {
    const { clock, semaphore } = createSemaphore(1);
    const release = await semaphore.acquire(Infinity, new Set(['a']));
    const expired = semaphore.acquire(100, new Set(['b'])).catch((error: unknown) => error);
    const next = semaphore.acquire(Infinity, new Set(['a']));
    clock.advance(100);
    release();
    expect([await expired, await next]).toMatchObject([timeoutError, expect.any(Function)]);
  });
});

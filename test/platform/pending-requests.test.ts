import { expect, test } from 'vitest';
import { PendingRequestTable } from '../../src/platform/pending-requests.ts';

test('matches responses by ID, and rejects only the requests that are still pending', async () => {
  const pending = new PendingRequestTable();
  const ids: number[] = [];
  const results = Promise.allSettled([1, 2].map(() => pending.add((id) => ids.push(id))));
  pending.remove(ids[1] as number)?.resolve('second');
  pending.rejectAll(new Error('worker exited'));
  expect(await results).toMatchObject([{ reason: { message: 'worker exited' } }, { value: 'second' }]);
  expect(ids.map((id) => pending.remove(id))).toEqual([undefined, undefined]);
});

test('a request that cannot be sent is rejected and does not stay pending', async () => {
  const pending = new PendingRequestTable();
  const result = pending.add(() => {
    throw new Error('cannot be cloned');
  });
  await expect(result).rejects.toThrow('cannot be cloned');
  expect(pending.size).toBe(0);
});

import { describe, expect, test } from 'vitest';
import { realClock } from '../../../src/platform/real/clock.ts';
import { DiskReadSemaphore } from '../../../src/store/log/disk-read-semaphore.ts';

const deadlineMs = 5_000;

class Fixture {
  readonly semaphore: DiskReadSemaphore;
  readonly started: string[] = [];
  readonly #resolvers = new Map<string, () => void>();
  nowMs = 0;

  constructor(concurrency: number) {
    this.semaphore = new DiskReadSemaphore({ ...realClock, monotonicMs: () => this.nowMs }, concurrency);
  }

  startRead(name: string, failure?: Error): Promise<string> {
    return this.semaphore.createLimiter(deadlineMs)(async () => {
      this.started.push(name);
      await new Promise<void>((resolve) => this.#resolvers.set(name, resolve));
      if (failure !== undefined) throw failure;
      return name;
    });
  }

  finishRead(name: string): void {
    this.#resolvers.get(name)?.();
  }
}

describe('disk read semaphore', () => {
  test('limits concurrent reads, and starts the others in FIFO order', async () => {
    const fixture = new Fixture(2);
    const results = ['a', 'b', 'c', 'd'].map((name) => fixture.startRead(name));
    expect(fixture.started).toEqual(['a', 'b']);
    fixture.finishRead('b');
    expect(await results[1]).toBe('b');
    expect(fixture.started).toEqual(['a', 'b', 'c']);
    fixture.finishRead('a');
    fixture.finishRead('c');
    await Promise.all([results[0], results[2]]);
    expect(fixture.started).toEqual(['a', 'b', 'c', 'd']);
    fixture.finishRead('d');
    await results[3];
    // The queue is empty, so both permits are free again.
    void fixture.startRead('e');
    void fixture.startRead('f');
    void fixture.startRead('g');
    expect(fixture.started).toEqual(['a', 'b', 'c', 'd', 'e', 'f']);
  });

  test('a failed read releases its permit', async () => {
    const fixture = new Fixture(1);
    const failed = fixture.startRead('a', new Error('no such luck'));
    void fixture.startRead('b');
    fixture.finishRead('a');
    await expect(failed).rejects.toThrow('no such luck');
    expect(fixture.started).toEqual(['a', 'b']);
  });

  test('rejects queued reads whose deadline has passed, without running them or blocking others', async () => {
    const fixture = new Fixture(1);
    void fixture.startRead('a');
    const late = [fixture.startRead('b'), fixture.startRead('c')].map((read) =>
      expect(read).rejects.toMatchObject({ code: 'unavailable' }),
    );
    fixture.nowMs = deadlineMs;
    fixture.finishRead('a');
    await Promise.all(late);
    fixture.nowMs = deadlineMs - 1;
    void fixture.startRead('d');
    expect(fixture.started).toEqual(['a', 'd']);
  });
});

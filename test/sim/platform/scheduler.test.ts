/** Virtual time: event order, draining of microtasks, paused and dead processes, and reproducible randomness. */
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { ClockSkew, SimClock } from './clock.ts';
import { SimProcess } from './process.ts';
import { SimRandom } from './random.ts';
import { SimScheduler } from './scheduler.ts';

describe('scheduler', () => {
  it('runs events in time order, and simultaneous events in the order in which they were scheduled', async () => {
    await fc.assert(
      fc.property(fc.array(fc.tuple(fc.nat(20), fc.boolean()), { maxLength: 300 }), async (plan) => {
        const scheduler = new SimScheduler();
        const ran: number[] = [];
        const cancels = plan.map(([timeMs], n) => scheduler.at(timeMs, () => ran.push(n)));
        plan.forEach(([, keep], n) => !keep && cancels[n]?.());
        const expected = [...plan.keys()]
          .filter((n) => plan[n]?.[1])
          .sort((a, b) => (plan[a]?.[0] ?? 0) - (plan[b]?.[0] ?? 0) || a - b);
        expect(scheduler.pendingCount).toBe(expected.length);
        await scheduler.run();
        expect(ran).toEqual(expected);
        expect(scheduler.pendingCount).toBe(0);
      }),
    );
  });

  it('drains all microtasks, however long their chain, before the next event', async () => {
    const scheduler = new SimScheduler();
    const seen: string[] = [];
    scheduler.at(1, () => {
      void (async () => {
        for (let n = 0; n < 5000; n++) await Promise.resolve();
        seen.push('microtasks of the first');
      })();
    });
    scheduler.at(1, () => seen.push('second'));
    await scheduler.run({ afterEvent: () => void seen.push('afterEvent') });
    expect(seen).toEqual(['microtasks of the first', 'afterEvent', 'second', 'afterEvent']);
  });

  it('stops at the given time, and resumes from there', async () => {
    const scheduler = new SimScheduler();
    const ran: number[] = [];
    for (const timeMs of [5, 10, 10.5]) scheduler.at(timeMs, () => ran.push(timeMs));
    await scheduler.run({ untilMs: 10 });
    expect([ran, scheduler.nowMs]).toEqual([[5, 10], 10]);
    expect(await scheduler.step()).toBe(true);
    expect(await scheduler.step()).toBe(false);
    expect(ran).toEqual([5, 10, 10.5]);
  });

  it('propagates an error from an event, and rejects when a promise can no longer settle', async () => {
    const scheduler = new SimScheduler();
    scheduler.after(1, () => {
      throw new Error('an invariant broke');
    });
    await expect(scheduler.run()).rejects.toThrow('an invariant broke');
    await expect(scheduler.complete(new Promise(() => {}))).rejects.toThrow(/ran out of events at 1 ms/);
  });
});

describe('process', () => {
  it('defers actions while paused, and runs them in order before newer ones', async () => {
    const scheduler = new SimScheduler();
    const process = new SimProcess(scheduler);
    const seen: string[] = [];
    for (const timeMs of [1, 2, 3]) process.after(timeMs, () => seen.push(`${timeMs} at ${scheduler.nowMs}`));
    const cancel = process.after(2.5, () => seen.push('cancelled while deferred'));
    process.pauseFor(10);
    // Scheduled for the instant at which the pause ends: it must not overtake the deferred actions.
    process.after(10, () => seen.push('10'));
    scheduler.at(5, () => cancel());
    await scheduler.run();
    expect(seen).toEqual(['1 at 10', '2 at 10', '3 at 10', '10']);
  });

  it('stops running deferred actions when it is paused again', async () => {
    const scheduler = new SimScheduler();
    const process = new SimProcess(scheduler);
    const seen: number[] = [];
    process.pause();
    for (const n of [1, 2, 3]) process.whenRunning(() => (seen.push(n), n === 1 && process.pauseFor(50)));
    process.resume();
    await scheduler.run({ untilMs: 10 });
    expect(seen).toEqual([1]);
    await scheduler.run();
    expect(seen).toEqual([1, 2, 3]);
  });

  it('runs nothing after it is killed', async () => {
    const scheduler = new SimScheduler();
    const process = new SimProcess(scheduler);
    const seen: string[] = [];
    process.after(5, () => seen.push('timer'));
    process.pause();
    process.whenRunning(() => seen.push('held'));
    process.kill();
    process.resume();
    process.whenRunning(() => seen.push('late'));
    await scheduler.run();
    expect(seen).toEqual([]);
  });

  it('has a wall clock that can jump and a monotonic clock that cannot', async () => {
    const scheduler = new SimScheduler();
    await scheduler.run({ untilMs: 500 });
    const skew = new ClockSkew();
    const clock = new SimClock(new SimProcess(scheduler), skew);
    const wallMs = clock.nowMs();
    skew.offsetMs = -3_600_000;
    await scheduler.run({ untilMs: 600 });
    expect([clock.nowMs() - wallMs, clock.monotonicMs()]).toEqual([100 - 3_600_000, 100]);
    skew.drift(1.5, scheduler.nowMs);
    await scheduler.run({ untilMs: 700 });
    expect([clock.nowMs() - wallMs, clock.monotonicMs()]).toEqual([250 - 3_600_000, 250]);
  });
});

describe('random', () => {
  it('is determined by its seed, and has independent forks', () => {
    const draw = (random: SimRandom): number[] => Array.from({ length: 20 }, () => random.next());
    expect(draw(new SimRandom(7))).toEqual(draw(new SimRandom(7)));
    expect(draw(new SimRandom(7))).not.toEqual(draw(new SimRandom(8)));
    const used = new SimRandom(7);
    draw(used);
    expect(draw(used.fork('disk'))).toEqual(draw(new SimRandom(7).fork('disk')));
    expect(draw(used.fork('disk'))).not.toEqual(draw(used.fork('net')));
  });

  it('sets each bit in about half of 10,000 draws', () => {
    const random = new SimRandom('even');
    const ones = Array.from({ length: 32 }, () => 0);
    for (let n = 0; n < 10_000; n++) {
      const word = random.next();
      for (let bit = 0; bit < 32; bit++) ones[bit] = (ones[bit] ?? 0) + ((word >>> bit) & 1);
    }
    for (const count of ones) expect(Math.abs(count - 5000)).toBeLessThan(250);
  });

  it('shuffles into a permutation of the input', () => {
    const items = [...Array(50).keys()];
    const shuffled = new SimRandom(1).shuffle(items);
    expect(shuffled).not.toEqual(items);
    expect(shuffled.toSorted((a, b) => a - b)).toEqual(items);
  });
});

/** A node that stalls while it starts, for example because it is paused. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import type { FastifyInstance } from 'fastify';
import { expect, onTestFinished, test, vi } from 'vitest';
import { TestNode } from '../test-node.ts';

test('a node starts even if loading its routes takes a minute', async () => {
  let hasStalled = false;
  const addStall = (message: unknown): void => {
    const { fastify } = message as { fastify: FastifyInstance };
    // The timers must already be fake when the second plugin begins to load.
    void fastify.register(async () => void vi.useFakeTimers({ toFake: ['setTimeout'] }));
    void fastify.register(async () => {
      await Promise.resolve();
      vi.advanceTimersByTime(60_000);
      vi.useRealTimers();
      hasStalled = true;
    });
  };
  subscribe('fastify.initialization', addStall);
  const node = await TestNode.start().finally(() => unsubscribe('fastify.initialization', addStall));
  onTestFinished(() => node.stop());
  expect(hasStalled).toBe(true);
  expect((await fetch(`${node.url}/livez`)).status).toBe(200);
});

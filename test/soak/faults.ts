/** Kills and pauses processes. Each cycle runs every scenario once, in random order, so short runs cover them too. */
import { setTimeout as delay } from 'node:timers/promises';
import type { LocalNode } from '../../src/cli/dev/local-node.ts';
import { retry, TransientError } from './deployment.ts';
import type { SoakRun } from './run.ts';

const faultFreeMs = { min: 10_000, max: 25_000 };
const outageMs = { min: 500, max: 8_000 };

interface Scenario {
  /**
   * Becomes the leader before the fault-free interval, so that the survivor (the one node that is never killed) spends
   * time as both leader and follower.
   */
  readonly leader: LocalNode;
  readonly action: 'kill' | 'pause' | 'kill NATS';
  readonly targets: readonly LocalNode[];
}

export async function injectFaultsUntilEnd(run: SoakRun): Promise<void> {
  const random = run.createRandom('faults');
  const { nodes, survivor } = run.deployment;
  const others = nodes.filter((node) => node !== survivor);
  for (;;) {
    const [first, second] = [random.pick(others), random.pick(others)];
    const scenarios: Scenario[] = [
      { leader: first, action: 'kill', targets: [first] },
      { leader: survivor, action: 'kill', targets: [second] },
      { leader: random.pick(nodes), action: 'kill', targets: others },
      { leader: survivor, action: 'pause', targets: [survivor] },
      { leader: second, action: 'pause', targets: [second] },
      { leader: first, action: 'pause', targets: [random.pick(nodes.filter((node) => node !== first))] },
      { leader: survivor, action: 'kill NATS', targets: [] },
    ];
    while (scenarios.length > 0)
      for (const scenario of scenarios.splice(random.below(scenarios.length), 1)) {
        await transferLeadership(run, scenario.leader);
        if (!(await run.sleep(random.between(faultFreeMs.min, faultFreeMs.max)))) return;
        await injectFault(run, scenario, random.between(outageMs.min, outageMs.max));
      }
  }
}

function transferLeadership({ deployment }: SoakRun, { id }: LocalNode): Promise<void> {
  return retry(`the transfer of leadership to ${id}`, async () => {
    if ((await deployment.fetchStatus()).leader === id) return;
    const body = Buffer.from(JSON.stringify({ to: id }));
    const response = await deployment.send('/api/v1/cluster/leader', { body, allowedStatus: 409 });
    if (response.status !== 200) throw new TransientError(String(response.body));
  });
}

async function injectFault(run: SoakRun, { action, targets }: Scenario, durationMs: number): Promise<void> {
  const { deployment } = run;
  const { leader } = await deployment.fetchStatus();
  const role = targets.some(({ id }) => id === leader) ? 'leaders' : 'followers';
  deployment.log(`fault: ${[action, ...targets.map(({ id }) => id)].join(' ')} for ${durationMs} ms, leader ${leader}`);
  switch (action) {
    case 'kill':
      await Promise.all(targets.map((node) => node.kill()));
      await delay(durationMs);
      await Promise.all(targets.map((node) => node.start()));
      return run.count(targets.length > 1 ? 'majorities killed' : `${role} killed`);
    case 'pause':
      await Promise.all(targets.map((node) => node.kill('SIGSTOP')));
      await delay(durationMs);
      await Promise.all(targets.map((node) => node.kill('SIGCONT')));
      return run.count(`${role} paused`);
    case 'kill NATS':
      await deployment.nats.kill();
      await delay(durationMs);
      await deployment.nats.start();
      return run.count('NATS servers killed');
  }
}

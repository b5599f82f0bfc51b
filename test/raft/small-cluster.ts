/**
 * A small cluster of real Raft cores, in which the test delivers messages in rounds. All messages to or from a
 * disconnected replica are dropped. Time advances only through `tick`.
 */
import type { Message } from '../../src/raft/message.ts';
import { asReplicaId } from '../../src/raft/types.ts';
import { defaultOptions, type TestDisk, TestReplica, type TestReplicaOptions } from './test-replica.ts';

export class SmallCluster {
  readonly replicas: readonly TestReplica[];
  readonly #disconnected = new Set<TestReplica>();
  #inTransit: Message[] = [];

  /** Creates one replica for each disk. Replicas are numbered from 1. */
  constructor(disks: readonly TestDisk[], getOptions: (number: number) => Partial<TestReplicaOptions> = () => ({})) {
    const voters = disks.map((_, index) => asReplicaId(`${index + 1}`));
    this.replicas = disks.map((disk, index) => {
      const options = { ...defaultOptions, ...getOptions(index + 1) };
      return new TestReplica(asReplicaId(`${index + 1}`), voters, disk, options);
    });
  }

  at(number: number): TestReplica {
    const replica = this.replicas[number - 1];
    if (replica === undefined) throw new Error(`no replica ${number}`);
    return replica;
  }

  get leaders(): readonly TestReplica[] {
    return this.replicas.filter((replica) => !this.#disconnected.has(replica) && replica.raft.role === 'leader');
  }

  /** Disconnects the given replicas, and reconnects all others. */
  setDisconnected(...numbers: readonly number[]): void {
    this.#disconnected.clear();
    for (const number of numbers) this.#disconnected.add(this.at(number));
  }

  /** Ticks every connected replica. */
  tick(times = 1): void {
    for (let count = 0; count < times; count += 1) {
      for (const replica of this.replicas) if (!this.#disconnected.has(replica)) replica.tick();
    }
  }

  /**
   * Completes all disk writes, delivers all messages that were sent so far, and returns their number. Replies wait for
   * the next round.
   */
  deliverRound(): number {
    for (const replica of this.replicas) {
      replica.persistTermAndVote();
      replica.persistLog();
      const sent = replica.takeOutput().sent.map(({ message }) => message);
      if (!this.#disconnected.has(replica)) this.#inTransit.push(...sent);
    }
    const messages = this.#inTransit;
    this.#inTransit = [];
    for (const message of messages) {
      const receiver = this.replicas.find(({ id }) => id === message.to);
      if (receiver !== undefined && !this.#disconnected.has(receiver)) receiver.step(message);
    }
    return messages.length;
  }

  /** Delivers rounds until no messages remain. */
  stabilize(): void {
    for (let round = 0; round < 100; round += 1) if (this.deliverRound() === 0) return;
    throw new Error('the cluster did not stabilize within 100 rounds');
  }

  /** Runs a whole election among the connected replicas, and returns whether the given replica won. */
  campaign(number: number): boolean {
    this.at(number).campaign();
    this.stabilize();
    return this.at(number).raft.role === 'leader';
  }
}

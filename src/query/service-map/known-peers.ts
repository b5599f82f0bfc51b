/** Decides which service an unanswered call went to, from the calls that were answered. */
import { isQueue } from '../../otlp/span-peer.ts';
import type { SpanLabels } from './call-labels.ts';

/** A loopback address is a different host for each caller. */
export const isLoopback = (address: string): boolean =>
  /^(localhost|127\.[\d.]+|\[::1\]|0\.0\.0\.0)(:\d+)?$/.test(address);

type Call = Pick<SpanLabels, 'tenant' | 'service' | 'peer'>;

export class KnownPeers {
  /** Null if several services have answered. */
  readonly #callees = new Map<string, string | null>();
  readonly #services = new Set<string>();

  get size(): number {
    return this.#callees.size + this.#services.size;
  }

  addService(tenant: string, service: string): void {
    this.#services.add(JSON.stringify([tenant, service]));
  }

  hasService(tenant: string, name: string | null): boolean {
    return this.#services.has(JSON.stringify([tenant, name]));
  }

  addAnswer(call: Call, callee: string): void {
    for (const key of listKeys(call))
      this.#callees.set(key, this.#callees.getOrInsert(key, callee) === callee ? callee : null);
  }

  /**
   * Returns the only service that answers at the host and port of the call, or null. What the caller itself has reached
   * there comes first, because a short host name can resolve differently for others. A peer without a port can also be
   * the name of a service, as in `peer.service`.
   */
  findCallee(call: Call): string | null {
    const { tenant, peer } = call;
    const key = listKeys(call).find((candidate) => this.#callees.has(candidate));
    if (key !== undefined) return this.#callees.get(key) ?? null;
    return peer?.kind === 'host' && this.hasService(tenant, peer.name) ? peer.name : null;
  }
}

function listKeys({ tenant, service, peer }: Call): string[] {
  // A database that is named after its system has no address.
  if (peer === null || peer.name === null || peer.name === peer.system || isQueue(peer.kind)) return [];
  const ownKey = JSON.stringify([tenant, peer.name, service]);
  return isLoopback(peer.name) ? [ownKey] : [ownKey, JSON.stringify([tenant, peer.name])];
}

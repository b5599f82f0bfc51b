/**
 * Resolves the host names of a node's peers, and of a gateway's upstreams. A cluster must survive a DNS outage, so the last known addresses are used as a
 * fallback. Concurrent connection attempts share one query per name.
 */
import type { LookupAddress } from 'node:dns';
import { lookup as lookupName } from 'node:dns/promises';
import type { LookupFunction } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';

type Resolver = (name: string) => Promise<LookupAddress[]>;

export class DnsCache {
  readonly #resolve: Resolver;
  readonly #pendingQueries = new Map<string, Promise<LookupAddress[]>>();
  readonly #cache = new Map<string, LookupAddress[]>();

  constructor(resolve: Resolver = (name) => lookupName(name, { all: true })) {
    this.#resolve = resolve;
  }

  /** Returns a lookup for `net.connect` that falls back to the cached addresses on failure or after `timeoutMs`. */
  createLookup(timeoutMs: number): LookupFunction {
    return (name, { all }, callback) => {
      this.#getAddresses(name, timeoutMs).then(
        (addresses) => {
          const [first] = addresses;
          if (all === true || first === undefined) callback(null, addresses);
          else callback(null, first.address, first.family);
        },
        (error: unknown) => callback(error as Error, []),
      );
    };
  }

  #getAddresses(name: string, timeoutMs: number): Promise<LookupAddress[]> {
    const pending = this.#pendingQueries.get(name) ?? this.#query(name);
    const cached = this.#cache.get(name);
    if (cached === undefined) return pending;
    return Promise.race([pending.catch(() => cached), delay(timeoutMs, cached, { ref: false })]);
  }

  #query(name: string): Promise<LookupAddress[]> {
    const pending = this.#resolve(name)
      .then((addresses) => {
        this.#cache.set(name, addresses);
        return addresses;
      })
      .finally(() => this.#pendingQueries.delete(name));
    this.#pendingQueries.set(name, pending);
    return pending;
  }
}

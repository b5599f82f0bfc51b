/**
 * Resolves the host names of peers. A cluster must survive an outage of DNS, so a name that was resolved before keeps
 * its addresses. While the name server is silent, there is one request for each name, not one for each attempt to
 * connect.
 */
import type { LookupAddress } from 'node:dns';
import { lookup as lookupName } from 'node:dns/promises';
import type { LookupFunction } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';

type Resolve = (name: string) => Promise<LookupAddress[]>;

export class Names {
  readonly #resolve: Resolve;
  readonly #asked = new Map<string, Promise<LookupAddress[]>>();
  readonly #known = new Map<string, LookupAddress[]>();

  constructor(resolve: Resolve = (name) => lookupName(name, { all: true })) {
    this.#resolve = resolve;
  }

  /** For `net.connect`. After `patienceMs` without an answer, the earlier answer is used. */
  lookup(timeoutMs: number): LookupFunction {
    return (name, { all }, callback) => {
      this.#addressesOf(name, timeoutMs).then(
        (addresses) => {
          const [first] = addresses;
          if (all === true || first === undefined) callback(null, addresses);
          else callback(null, first.address, first.family);
        },
        (error: unknown) => callback(error as Error, []),
      );
    };
  }

  #addressesOf(name: string, timeoutMs: number): Promise<LookupAddress[]> {
    const asked = this.#asked.get(name) ?? this.#ask(name);
    const known = this.#known.get(name);
    if (known === undefined) return asked;
    return Promise.race([asked.catch(() => known), delay(timeoutMs, known, { ref: false })]);
  }

  #ask(name: string): Promise<LookupAddress[]> {
    const asked = this.#resolve(name)
      .then((addresses) => {
        this.#known.set(name, addresses);
        return addresses;
      })
      .finally(() => this.#asked.delete(name));
    this.#asked.set(name, asked);
    return asked;
  }
}

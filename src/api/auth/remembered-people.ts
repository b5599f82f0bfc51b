/**
 * What the door knows of people by their tokens, because a signature takes a hundred times as long as the rest of the door. It looks
 * again after a minute, when the issuer may have replaced its key.
 */
import type { Rights } from '../../config/client-roles.ts';
import type { PeopleEntry } from '../../config/people-list.ts';
import type { Clock } from '../../platform/clock.ts';
import { TokenBucket } from './allowance.ts';
import type { Principal } from './door.ts';
import { type PeopleReader, rightsOf, whyNoRole } from './people.ts';

export interface KnownPerson {
  readonly identity: Rights & { readonly name: string };
  readonly principal: Principal;
  /** Why they have no role; null: they have one. */
  readonly why: string | null;
}

interface Remembered {
  readonly known: KnownPerson;
  /** By the wall clock. */
  readonly expiresAtMs: number;
}

const rememberedMax = 1_000;
const rememberedMs = 60_000;

export class RememberedPeople {
  readonly #reader: PeopleReader;
  readonly #clock: Clock;
  /** `people` in the file of `--auth`. */
  entries: readonly PeopleEntry[] = [];
  /** By the whole text of the Authorization header, or by the session in a cookie. */
  readonly #byText = new Map<string, Remembered>();
  /** By name, so that one of them cannot take all memory for exports. Nobody limits or counts their bytes. */
  readonly #allowances = new Map<string, TokenBucket>();

  constructor(reader: PeopleReader, clock: Clock) {
    this.#reader = reader;
    this.#clock = clock;
  }

  /** Follows `people` from now on. */
  use(people: readonly PeopleEntry[]): void {
    this.entries = people;
    this.forget();
  }

  /** The next request of each is checked again. */
  forget(): void {
    this.#byText.clear();
  }

  /** Who came with this text in the last minute; undefined: nobody. */
  known(text: string): KnownPerson | undefined {
    const remembered = this.#byText.get(text);
    return remembered !== undefined && remembered.expiresAtMs > this.#clock.nowMs() ? remembered.known : undefined;
  }

  /** null: the token is nothing that an issuer or a session made. `text`: where it stood, which is remembered. */
  find(token: string, text: string): Promise<KnownPerson> | null {
    const people = this.entries;
    return (
      this.#reader.personOf(token)?.then((person) => {
        const rights = rightsOf(person, people);
        const { name, issuer, expiresAtMs } = person;
        const principal = { name, issuer, services: rights.services, allowance: this.#allowanceOf(name, issuer) };
        const why = rights.roles.size === 0 ? whyNoRole(person, people) : null;
        const known = { identity: { name, ...rights }, principal, why };
        if (this.#byText.size >= rememberedMax) this.#byText.clear();
        // The file of --auth may have changed meanwhile.
        if (people === this.entries)
          this.#byText.set(text, { known, expiresAtMs: Math.min(expiresAtMs, this.#clock.nowMs() + rememberedMs) });
        return known;
      }) ?? null
    );
  }

  #allowanceOf(name: string, issuer: string): TokenBucket {
    const key = `${issuer} ${name}`;
    const allowance = this.#allowances.get(key) ?? new TokenBucket(name, this.#clock);
    if (this.#allowances.size >= rememberedMax) this.#allowances.clear();
    this.#allowances.set(key, allowance);
    return allowance;
  }
}

/**
 * The door of a node with `--auth`: lets in clients whose token or certificate the file names. Tokens are found by their
 * hash, so the time of an answer says nothing about them. The file can change at any time. The allowance of a client
 * survives that.
 */
import { createHash } from 'node:crypto';
import type { AuthFile, Identity } from '../../config/auth-file.ts';
import type { GivenRole } from '../../config/client-roles.ts';
import { errorCodes, QuorateError } from '../../common/errors.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Meters } from '../metrics/meters.ts';
import { TokenBucket } from './allowance.ts';
import { provenNames } from './client-certificate.ts';
import type { ClientWarnings } from '../http/client-warnings.ts';
import { type Authorizer, gatewayHeader, type Principal, type RequestHead, type Role } from './door.ts';
import { type PeopleReader, type Person, rightsOf, shortened, whyNoRole } from './people.ts';
import { RememberedPeople } from './remembered-people.ts';

export interface GuardedDoorOptions {
  readonly clock: Clock;
  readonly warnings: Pick<ClientWarnings, 'warn'>;
  readonly meters: Pick<Meters, 'counters'>;
  /** null: no identity provider vouches for anybody. */
  readonly people?: PeopleReader | null;
}

/** A client that the file names, or anybody. */
interface Known {
  readonly identity: Identity;
  readonly principal: Principal;
  /** Why a person has no role. */
  readonly why?: string | null;
}

export interface Judged {
  /** The person, as far as this says what they may do. */
  readonly kept: Person;
  readonly roles: readonly GivenRole[];
  /** Why there are none: the end of a sentence. */
  readonly why: string | null;
}

interface Clients {
  /** By the hash of the token. */
  readonly byHash: ReadonlyMap<string, Known>;
  /** By the name in the certificate. */
  readonly byProvenName: ReadonlyMap<string, Known>;
  readonly anybody: Known;
  /** By name. */
  readonly allowances: ReadonlyMap<string, TokenBucket>;
}

/** Headers whose client is remembered, because a hash takes as long as the rest of the door. */
const rememberedMax = 1_000;

export class GuardedDoor implements Authorizer {
  readonly #options: GuardedDoorOptions;
  #clients: Clients;
  /** By the whole text of the Authorization header. */
  readonly #remembered = new Map<string, Known>();
  readonly #people: RememberedPeople | null;

  constructor(file: AuthFile, options: GuardedDoorOptions) {
    const { people = null, clock } = options;
    this.#options = options;
    this.#people = people === null ? null : new RememberedPeople(people, clock);
    this.#people?.use(file.people);
    this.#clients = clientsIn(file, options.clock);
    options.meters.counters(
      'name',
      'quorate_client_received_bytes_total',
      'Bytes of export requests after decompression, by the name of the client in the file of --auth.',
      () => this.#figures(({ sentBytes }) => sentBytes),
    );
    options.meters.counters(
      'name',
      'quorate_client_limited_total',
      'Export requests refused because the client has sent more than its bytesPerSecond, by its name.',
      () => this.#figures(({ refusals }) => refusals),
    );
  }

  /** Follows `file` from now on. */
  use(file: AuthFile): void {
    this.#clients = clientsIn(file, this.#options.clock, this.#clients.allowances);
    this.#remembered.clear();
    this.#people?.use(file.people);
  }

  /** What somebody may do who signs in now. */
  judge(person: Person): Judged {
    const people = this.#people?.entries ?? [];
    const roles = [...rightsOf(person, people).roles];
    return { kept: shortened(person, people), roles, why: roles.length === 0 ? whyNoRole(person, people) : null };
  }

  /** Checks again everybody whom an identity provider knows. */
  forgetPeople(): void {
    this.#people?.forget();
  }

  enter(request: RequestHead, role: Role): Principal | Promise<Principal> {
    if (role === 'open') return this.#clients.anybody.principal;
    try {
      const known = this.#clientOf(request, role);
      if (!(known instanceof Promise)) return this.#admit(known, role);
      return known.then((one) => this.#admit(one, role)).catch((error: unknown) => this.#refuse(error, request, role));
    } catch (error) {
      return this.#refuse(error, request, role);
    }
  }

  #refuse(error: unknown, { socket }: RequestHead, role: GivenRole): never {
    // Exporters do not repeat what was refused, and few show the reason.
    if (role === 'write' && error instanceof QuorateError && !errorCodes[error.code].retryable)
      this.#options.warnings.warn(
        socket?.remoteAddress ?? '',
        `the spans of a client were refused and are lost: ${error.message}`,
      );
    throw error;
  }

  #admit({ identity, principal, why = null }: Known, role: GivenRole): Principal {
    // Nobody may do less because of a token.
    if (identity.roles.has(role) || this.#clients.anybody.identity.roles.has(role)) return principal;
    const has = [...identity.roles].join(', ') || 'none';
    const advice = why ?? 'use another token, or add the role in the file of --auth';
    throw new QuorateError('forbidden', `this needs the role ${role}, and ${identity.name} has ${has}: ${advice}`, {
      client: identity.name,
    });
  }

  /** A client that sends a token is known by it alone, whatever its certificate says. */
  #clientOf({ headers, rawHeaders, socket }: RequestHead, role: GivenRole): Known | Promise<Known> {
    const { authorization } = headers;
    if (authorization === undefined) {
      const { anybody, byProvenName } = this.#clients;
      const session = this.#options.people?.sessionIn(headers) ?? null;
      const person = session === null ? null : (this.#people?.known(session) ?? this.#people?.find(session, session));
      // Browsers also send a session that has ended.
      if (person instanceof Promise && anybody.identity.roles.has(role)) return person.catch(() => anybody);
      if (person != null) return person;
      // The certificate of a gateway says nothing of the client for which it asks.
      const names = byProvenName.size === 0 || headers[gatewayHeader] !== undefined ? [] : provenNames(socket);
      const name = names.find((one) => byProvenName.has(one));
      const known = name === undefined ? undefined : byProvenName.get(name);
      if (known !== undefined) return known;
      if (anybody.identity.roles.has(role)) return anybody;
      throw refusal(`this needs a token with the role ${role}: send it as "Authorization: Bearer TOKEN"`);
    }
    // Node.js keeps the first of two. A proxy in front of this node may have checked the other one.
    if (rawHeaders.filter((name) => name.length === 13 && name.toLowerCase() === 'authorization').length > 1)
      throw refusal('the request has several Authorization headers: send one');
    const remembered = this.#remembered.get(authorization) ?? this.#people?.known(authorization);
    if (remembered !== undefined) return remembered;
    const token = tokenIn(authorization);
    const person = this.#people?.find(token, authorization);
    if (person != null) return person;
    const known = this.#clients.byHash.get(createHash('sha256').update(token).digest('hex'));
    if (known === undefined) throw refusal('this node does not know the token: check it, and the file of --auth');
    if (this.#remembered.size === rememberedMax) this.#remembered.clear();
    this.#remembered.set(authorization, known);
    return known;
  }

  #figures(read: (allowance: TokenBucket) => number): Record<string, number> {
    return Object.fromEntries([...this.#clients.allowances].map(([name, allowance]) => [name, read(allowance)]));
  }
}

function clientsIn(file: AuthFile, clock: Clock, before: Clients['allowances'] = new Map()): Clients {
  const allowances = new Map<string, TokenBucket>();
  const knownAs = ({ name, services, roles }: Identity): Known => {
    const allowance = allowances.get(name) ?? before.get(name) ?? new TokenBucket(name, clock);
    allowance.limit = file.byteLimits.get(name) ?? null;
    allowances.set(name, allowance);
    // Nobody may do less because of a token.
    const identity = { name, services, roles: roles.union(file.anonymous.roles) };
    return { identity, principal: { name, services, allowance } };
  };
  const all = (identities: ReadonlyMap<string, Identity>): Map<string, Known> =>
    new Map([...identities].map(([key, identity]) => [key, knownAs(identity)]));
  return {
    byHash: all(file.tokens),
    byProvenName: all(file.certificates),
    anybody: knownAs(file.anonymous),
    allowances,
  };
}

const refusal = (message: string): QuorateError => new QuorateError('unauthenticated', message);

/** The token of `Bearer TOKEN`, or of `Basic`, where it is the password. Throws `unauthenticated`. */
function tokenIn(authorization: string): string {
  const [, scheme = '', value = ''] = /^(bearer|basic) +([\w.~+/-]+=*)$/i.exec(authorization) ?? [];
  const token = scheme.toLowerCase() === 'basic' ? passwordIn(value) : value;
  if (token === '')
    throw refusal(
      'the Authorization header is neither "Bearer TOKEN" nor "Basic" with the token as the password: correct it',
    );
  return token;
}

const passwordIn = (value: string): string => /^[^:]*:(.*)$/s.exec(Buffer.from(value, 'base64').toString())?.[1] ?? '';

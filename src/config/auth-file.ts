/**
 * Parses the `--auth` file, which defines clients and their permissions. It stores only the SHA-256 hashes of tokens,
 * so reading it grants no access. Errors never quote a value, because an operator may have pasted a token by mistake.
 */
import { type Permissions, parsePermissions, parseRoles, parseTenants, permissionKeys } from './client-roles.ts';
import { parseStorageSize } from './flag-values.ts';
import { expectList, expectObject, parseJsonFile, type WarnAtPath } from './json-file.ts';
import { findIdentityProblem } from './name-problems.ts';
import { type UserRule, parseUserRules } from './user-rules.ts';
import { ConfigError, type Warn } from './settings.ts';
import { anyTenant, defaultTenant, maxTenants } from '../common/tenants.ts';

/** The name under which clients without a token appear in logs and metrics. */
export const anonymousName = 'anybody';

export interface Identity extends Permissions {
  readonly name: string;
}

/** The ingest rate limit of a client name or a tenant, measured after decompression. */
export interface IngestRateLimit {
  readonly bytesPerSecond: number;
  /** The capacity of the token bucket. */
  readonly burstBytes: number;
}

export interface AuthFile {
  /** Keyed by the SHA-256 hash of the token, in lowercase hex. */
  readonly tokens: ReadonlyMap<string, Identity>;
  /** Keyed by a subject alternative name of the client certificate. */
  readonly certificates: ReadonlyMap<string, Identity>;
  readonly anonymous: Identity;
  /** The permissions of users that an identity provider authenticates (`people` in the file). */
  readonly userRules: readonly UserRule[];
  /** Keyed by client name. A name without an entry has no limit. */
  readonly clientLimits: ReadonlyMap<string, IngestRateLimit>;
  /** Keyed by tenant. The limit of `anyTenant` applies to each tenant that has none of its own. */
  readonly tenantLimits: ReadonlyMap<string, IngestRateLimit>;
  /** All tenants that the file names, including `anyTenant` if an entry has it. Empty if it names none. */
  readonly tenants: ReadonlySet<string>;
}

/** Bounds metric cardinality, because each name has its own series. Each tenant can still have several tokens. */
export const maxClients = 5 * maxTenants;
/** `burstBytes` defaults to this many seconds of the client's rate. */
const defaultBurstSeconds = 2;
const clientKeys = ['name', ...permissionKeys, 'bytesPerSecond', 'burstBytes'];
/** Every key affects access, except for client names and rate limits. */
const uniqueKeys = /^(?!tenantLimits|.*\]\.(?:name|bytesPerSecond|burstBytes)$)/;

export const createRateLimit = (bytesPerSecond: number, burstBytes: number | null = null): IngestRateLimit => ({
  bytesPerSecond,
  burstBytes: burstBytes ?? bytesPerSecond * defaultBurstSeconds,
});

/** Throws ConfigError. The message does not name the file. */
export const parseAuthFile = (text: string, warn?: Warn): AuthFile =>
  parseJsonFile(text, decodeAuthFile, { warn, uniqueKeys });

function decodeAuthFile(value: unknown, warn: WarnAtPath): AuthFile {
  const file = expectObject(value, 'the file', ['tokens', 'certificates', 'anonymous', 'people', 'tenantLimits']);
  const clientLimits = new Map<string, IngestRateLimit>();
  /** Parses a list of clients, keyed by the credential in their field `credentialKey`. */
  const parseClients = (
    listName: string,
    credentialKey: string,
    parseCredential: (value: unknown, path: string, warn: WarnAtPath) => string,
  ) => {
    const clients = new Map<string, Identity>();
    const entries = expectList(file[listName] ?? [], listName);
    if (entries.length > maxClients)
      throw new ConfigError(`too many entries in "${listName}": the limit is ${maxClients}`);
    for (const [index, item] of entries.entries()) {
      const path = `${listName}[${index}]`;
      const entry = expectObject(item, path, [credentialKey, ...clientKeys]);
      const client = parseIdentity(entry, path, warn);
      const credential = parseCredential(entry[credentialKey], `${path}.${credentialKey}`, warn);
      if (clients.has(credential))
        throw new ConfigError(`${path} has the same ${credentialKey} as an earlier entry: remove one of them`);
      clients.set(credential, client);
      addRateLimit(clientLimits, { name: client.name, limit: parseRateLimit(entry, path), path });
    }
    return clients;
  };
  const tokens = parseClients('tokens', 'sha256', parseTokenHash);
  const certificates = parseClients('certificates', 'san', parseSan);
  const anonymous = { name: anonymousName, roles: parseRoles(file['anonymous'] ?? [], 'anonymous'), services: null };
  const userRules = parseUserRules(file['people'] ?? [], warn);
  // Reject a file without clients, which may be one that an editor has only partly written.
  if (tokens.size + certificates.size + userRules.length + anonymous.roles.size === 0)
    throw new ConfigError('the file grants no access: add at least one token');
  const entries = [...tokens.values(), ...certificates.values(), ...userRules];
  const tenants = new Set(entries.flatMap((entry) => [...(entry.tenants ?? [])]));
  const tenantLimits = parseTenantLimits(file['tenantLimits'] ?? []);
  for (const tenant of tenants.has(anyTenant) ? [] : tenantLimits.keys())
    if (tenant !== anyTenant && tenant !== defaultTenant && !tenants.has(tenant))
      warn('tenantLimits', `has no effect on the tenant ${tenant}, because no client has access to it`);
  // Limits enable tenants even if no entry has any, so that they also apply to the default tenant.
  for (const tenant of tenantLimits.keys()) tenants.add(tenant === anyTenant ? defaultTenant : tenant);
  const tenantCount = tenants.difference(new Set([anyTenant, defaultTenant])).size;
  if (tenantCount > maxTenants)
    throw new ConfigError(`the file names ${tenantCount} tenants, but the limit is ${maxTenants}`);
  return { tokens, certificates, anonymous, userRules, clientLimits, tenantLimits, tenants };
}

function parseTenantLimits(value: unknown): ReadonlyMap<string, IngestRateLimit> {
  const tenantLimits = new Map<string, IngestRateLimit>();
  for (const [index, item] of expectList(value, 'tenantLimits').entries()) {
    const path = `tenantLimits[${index}]`;
    const entry = expectObject(item, path, ['tenants', 'bytesPerSecond', 'burstBytes']);
    const limit = parseRateLimit(entry, path);
    if (limit === null || entry['tenants'] === undefined)
      throw new ConfigError(
        `${path} must have "tenants" and "bytesPerSecond", as in { "tenants": ["*"], "bytesPerSecond": "10MB" }`,
      );
    for (const tenant of parseTenants(entry['tenants'], `${path}.tenants`)) {
      if (tenantLimits.has(tenant))
        throw new ConfigError(`${path} names the same tenant as an earlier entry: give each tenant one limit`);
      tenantLimits.set(tenant, limit);
    }
  }
  return tenantLimits;
}

function parseIdentity(entry: Readonly<Record<string, unknown>>, path: string, warn: WarnAtPath): Identity {
  const { name } = entry;
  if (!isClientName(name)) throw new ConfigError(`${path}.name ${invalidClientNameMessage}`);
  return { name, ...parsePermissions(entry, path, warn) };
}

function parseTokenHash(value: unknown, path: string, warn: WarnAtPath): string {
  // Allow the file name that `sha256sum` prints after the hash.
  const [, hash, rest = ''] =
    /^\s*(?:sha256:)?([\da-f]{64})(\s.*)?$/is.exec(typeof value === 'string' ? value : '') ?? [];
  if (/[\da-f]{64}/i.test(rest)) warn(path, 'has a second hash, which is ignored: give each token its own entry');
  if (hash !== undefined) return hash.toLowerCase();
  throw new ConfigError(
    `${path} must be a hex-encoded SHA-256 hash: run \`quorate token create\` to generate a token and its entry`,
  );
}

function parseSan(value: unknown, path: string, warn: WarnAtPath): string {
  if (typeof value === 'string' && value !== '') {
    if (findIdentityProblem(value) !== null || /[\s|]|^(?:DNS:|URI:|IP:|CN=)/.test(value))
      warn(path, 'is matched literally: use one exact name per entry, without wildcards or a prefix such as DNS:');
    return value;
  }
  throw new ConfigError(
    `${path} must be a name from the client certificate, such as "otel.mesh" or "spiffe://mesh/otel"`,
  );
}

/** Completes an error message that starts with an invalid client name. */
export const invalidClientNameMessage = `must be 1 to 63 letters, digits, dots, dashes or underscores, and must not be "${anonymousName}"`;

export const isClientName = (name: unknown): name is string =>
  typeof name === 'string' && /^[\w.-]{1,63}$/.test(name) && name !== anonymousName;

function parseRateLimit(entry: Readonly<Record<string, unknown>>, path: string): IngestRateLimit | null {
  const readBytes = (key: string): number | null => {
    const value = entry[key];
    if (value === undefined) return null;
    const bytes = typeof value === 'string' || typeof value === 'number' ? parseStorageSize(String(value)) : null;
    if (typeof bytes !== 'number')
      throw new ConfigError(`${path}.${key} must be a size of at least 1MB, written as a string such as "10MB"`);
    return bytes;
  };
  const bytesPerSecond = readBytes('bytesPerSecond');
  const burstBytes = readBytes('burstBytes');
  if (bytesPerSecond !== null) return createRateLimit(bytesPerSecond, burstBytes);
  if (burstBytes !== null) throw new ConfigError(`${path} sets burstBytes, which requires bytesPerSecond`);
  return null;
}

/** Entries with the same name share one limit, which only one of them needs to specify. */
function addRateLimit(
  limits: Map<string, IngestRateLimit>,
  { name, limit, path }: { readonly name: string; readonly limit: IngestRateLimit | null; readonly path: string },
): void {
  if (limit === null) return;
  const { bytesPerSecond, burstBytes } = limits.get(name) ?? limit;
  if (bytesPerSecond !== limit.bytesPerSecond || burstBytes !== limit.burstBytes)
    throw new ConfigError(
      `${path} has a different rate limit from an earlier entry with the same name: set the limit on only one of them`,
    );
  limits.set(name, limit);
}

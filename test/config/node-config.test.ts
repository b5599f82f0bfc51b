/** Parsing and validation of the `quorate start` settings, from flags, the environment and the `--config` file. */
import { expect, it, describe } from 'vitest';
import { traceGetSettings } from '../../src/cli/commands/trace/trace-get.ts';
import { formatRetentionFlag, formatStorageSize } from '../../src/config/flag-values.ts';
import { toLimitFlagName } from '../../src/config/limit-flags.ts';
import { type NodeConfig, readNodeConfig } from '../../src/config/node-config.ts';
import { nodeSettings } from '../../src/config/node-flags.ts';
import { toVariableName } from '../../src/config/settings.ts';
import { formatAddress } from '../../src/platform/pipe.ts';
import { limits, settableLimits } from '../../src/common/limits.ts';
import { findNearestName } from '../../src/common/nearest-name.ts';

const cluster = 'n1=10.0.0.1:4319,n2=10.0.0.2:4319,n3=10.0.0.3:4319';
const requiredFlags = { id: 'n1', data: '/data/n1', cluster, 'allow-insecure-peers': 'true' };

interface Inputs {
  readonly flags?: Record<string, unknown>;
  readonly environment?: Record<string, string>;
  readonly file?: unknown;
}
function read({ flags = {}, environment = {}, file }: Inputs): { config: NodeConfig; warnings: string[] } {
  const readFile = (path: string): string => {
    if (file === undefined) throw Object.assign(new Error(`no file ${path}`), { code: 'ENOENT' });
    return typeof file === 'string' ? file : JSON.stringify(file);
  };
  return readNodeConfig({ flags, environment, readFile });
}
const config = (inputs: Inputs): NodeConfig => read(inputs).config;
function readError(inputs: Inputs): string {
  try {
    read(inputs);
  } catch (error) {
    return (error as Error).message;
  }
  throw new Error('expected the configuration to be rejected');
}

describe('setting sources', () => {
  it('stores all log records of a trace by default', () => {
    expect(read({ flags: requiredFlags }).config.logs).toBe('all');
  });

  it('the order of precedence is flag, environment, file, default', () => {
    const file = { ...requiredFlags, http: '127.0.0.1:1', 'log-level': 'trace', peer: '127.0.0.1:2' };
    const environment = { QUORATE_CONFIG: '/c.json', QUORATE_HTTP: '127.0.0.1:3', QUORATE_LOG_LEVEL: 'debug' };
    const { http, logLevel, peer, mode } = config({ flags: { 'log-level': 'warn' }, environment, file });
    expect([logLevel, http.port, peer.port, mode]).toEqual(['warn', 3, 2, null]);
  });

  it('every setting has a distinct environment variable', () => {
    const names = [...Object.keys(nodeSettings), ...Object.keys(traceGetSettings)].map(toVariableName);
    expect(new Set(names).size).toBe(names.length);
  });

  it('the data directory is resolved to an absolute path', () => {
    expect(config({ flags: { ...requiredFlags, data: 'x/../y' } }).data).toBe(`${process.cwd()}/y`);
  });

  it('IPv6 addresses are parsed and formatted with brackets', () => {
    const { http } = config({ flags: { ...requiredFlags, http: '[::1]:4318' } });
    expect(http).toEqual({ host: '::1', port: 4318 });
    expect(formatAddress(http)).toBe('[::1]:4318');
  });
});

it("a node's host names are its ID, its advertised host and --allowed-hosts", () => {
  const flags = { ...requiredFlags, advertise: 'db1.example', 'allowed-hosts': 'Traces.example:443, proxy.' };
  expect(config({ flags }).hostNames).toEqual(['n1', 'db1.example', 'traces.example', 'proxy']);
  for (const text of ['*', 'https://traces.example'])
    expect(readError({ flags: { ...requiredFlags, 'allowed-hosts': text } })).toContain('--allowed-hosts');
});

describe('CORS origins', () => {
  it.each([
    ['*', ['*']],
    ['HTTPS://Shop.Example:443/, http://localhost:8080', ['https://shop.example', 'http://localhost:8080']],
    ['chrome-extension://abcdef,http://[::1]:80', ['chrome-extension://abcdef', 'http://[::1]']],
  ])('normalizes %s', (text, origins) => {
    expect(config({ flags: { ...requiredFlags, 'cors-origins': text } }).corsOrigins).toEqual(origins);
  });

  it.each(['', 'shop.example', 'https://shop.example/app', 'https://*.shop.example', 'null', 'https://a b'])(
    'rejects "%s"',
    (text) => {
      expect(() => config({ flags: { ...requiredFlags, 'cors-origins': text } })).toThrow(
        `--cors-origins: ${JSON.stringify(text)} is not a valid list of origins. Use * or comma-separated origins, for example https://shop.example`,
      );
    },
  );
});

describe('listen and advertised addresses', () => {
  const joining = { cluster: undefined, join: '10.0.0.1:4319' };
  it.each([
    // Columns: scenario, flags, peer listen address, advertised peer address, advertised HTTP address.
    ['an address that may belong to a NAT router', {}, '[::]:4319', '10.0.0.1:4319', '10.0.0.1:4318'],
    ['a host name that may resolve to 127.0.1.1 locally', { cluster: 'n1=m1:5' }, '[::]:5', 'm1:5', 'm1:4318'],
    ['a local cluster', { cluster: 'n1=127.0.0.1:5' }, '127.0.0.1:5', '127.0.0.1:5', 'localhost:4318'],
    ['localhost', { cluster: 'n1=localhost:5', http: '[::1]:6' }, 'localhost:5', 'localhost:5', '[::1]:6'],
    ['one interface', { peer: '10.9.0.1:7' }, '10.9.0.1:7', '10.0.0.1:4319', '10.0.0.1:4318'],
    ['HTTP on one interface', { http: '10.9.0.1:80' }, '[::]:4319', '10.0.0.1:4319', '10.9.0.1:80'],
    ['HTTP on all interfaces', { http: '0.0.0.0:80' }, '[::]:4319', '10.0.0.1:4319', '10.0.0.1:80'],
    ['an external name', { advertise: 'q.example' }, '[::]:4319', '10.0.0.1:4319', 'q.example:4318'],
    ['an external address', { advertise: 'fd00::1' }, '[::]:4319', '10.0.0.1:4319', '[fd00::1]:4318'],
    ['a single node on all interfaces', { cluster: 'n1=0.0.0.0:5' }, '[::]:5', '0.0.0.0:5', 'localhost:4318'],
    ['a joining node', { ...joining, peer: '10.0.0.4:5' }, '10.0.0.4:5', '10.0.0.4:5', '10.0.0.4:4318'],
    ['a joining node with a host name', { ...joining, peer: 'm4:5' }, '[::]:5', 'm4:5', 'm4:4318'],
    [
      'a joining node with an external name',
      { ...joining, peer: '0.0.0.0:5', advertise: 'm4' },
      '0.0.0.0:5',
      'm4:5',
      'm4:4318',
    ],
  ])('derives them for %s', (_title, flags, listenAddress, peerAddress, http) => {
    const { peer, advertised } = config({ flags: { ...requiredFlags, ...flags } });
    expect([peer, advertised.peer, advertised.http].map(formatAddress)).toEqual([listenAddress, peerAddress, http]);
  });

  it.each([
    [{ advertise: '0.0.0.0' }, '--advertise: "0.0.0.0" is a wildcard address'],
    [
      { advertise: 'n1:4318' },
      '--advertise: "n1:4318" is not a valid host. Use a hostname or IP address without a port',
    ],
    [
      { ...joining, peer: '0.0.0.0:5' },
      '--advertise is required because the other nodes cannot reach this node at 0.0.0.0',
    ],
    [{ cluster: 'n1=0.0.0.0:5,n2=m2:5' }, 'assigns the wildcard address 0.0.0.0 to n1'],
    [{ http: '127.0.0.1:4319' }, '--http and --peer both use port 4319. Choose a different port for each.'],
    [{ grpc: '127.0.0.1:4318' }, '--http and --grpc both use port 4318. Choose a different port for each.'],
  ])('rejects %o', (flags, message) => {
    expect(readError({ flags: { ...requiredFlags, ...flags } })).toContain(message);
  });
});

describe('a joining node', () => {
  const { cluster: _, ...withoutCluster } = requiredFlags;
  const joining = { ...withoutCluster, join: '10.0.0.1:4319', peer: '10.0.0.4:4319' };

  it('needs only the address of one member and its own', () => {
    const { cluster: members, join, peer } = config({ flags: joining });
    expect({ members, join, peer }).toEqual({
      members: new Map(),
      join: { host: '10.0.0.1', port: 4319 },
      peer: { host: '10.0.0.4', port: 4319 },
    });
    expect(config({ flags: requiredFlags }).join).toBeNull();
  });

  it.each([
    [
      'neither --cluster nor --join',
      withoutCluster,
      '--cluster or --join is required. To start a new cluster, specify the same --cluster ID=HOST:PORT,... (or QUORATE_CLUSTER)',
    ],
    [
      'both --cluster and --join',
      { ...requiredFlags, join: '10.0.0.1:4319' },
      '--cluster and --join are mutually exclusive',
    ],
    ['no --peer', { ...withoutCluster, join: '10.0.0.1:4319' }, '--join requires --peer. Specify --peer HOST:PORT'],
    ['an invalid --join address', { ...joining, join: 'n1' }, '--join: "n1" is not a valid address. Use HOST:PORT'],
  ])('is rejected with %s', (_title, flags, message) => {
    expect(readError({ flags })).toContain(message);
  });
});

describe('limits', () => {
  it('every configurable limit has a flag whose default comes from limits.ts', () => {
    for (const name of settableLimits) {
      const setting = nodeSettings[toLimitFlagName(name) as keyof typeof nodeSettings];
      const defaultValue = 'default' in setting ? setting.parse(setting.default) : null;
      expect([name, defaultValue]).toEqual([name, limits[name]]);
    }
    expect(config({ flags: requiredFlags }).limits).toEqual(
      Object.fromEntries(settableLimits.map((name) => [name, limits[name]])),
    );
  });

  it('flags override the defaults, and sizes accept units', () => {
    const flags = { ...requiredFlags, 'request-bytes-max': '1MiB', 'value-bytes-max': '4096', 'events-max': '0' };
    expect(config({ flags }).limits).toMatchObject({ requestBytesMax: 1 << 20, valueBytesMax: 4096, eventsMax: 0 });
  });

  it.each([
    ['request-bytes-max', '1 MB?', 'is not a valid size. Use 64KiB to 512MiB, for example 4MiB.'],
    ['request-bytes-max', '20M', 'is ambiguous. Use 20MB or 20MiB.'],
    ['request-bytes-max', '1KiB', 'is not a valid size. Use 64KiB'],
    ['request-bytes-max', '65MiB', 'exceeds two thirds of --admission-bytes-max 96MiB'],
    ['span-bytes-max', '5MiB', 'to 4MiB'],
    ['attributes-max', '-1', 'is not valid. Use an integer from 1 to 1000000.'],
    ['headers-timeout-ms', '40000', 'exceeds --request-timeout-ms 30000'],
  ])('rejects --%s %s', (name, value, message) => {
    expect(readError({ flags: { ...requiredFlags, [name]: value } })).toContain(message);
    expect(readError({ flags: { ...requiredFlags, [name]: value } })).toContain(`--${name}: `);
  });

  it('rejects two listeners on the same port', () => {
    const flags = { ...requiredFlags, grpc: '127.0.0.1:9', http: '127.0.0.1:9' };
    expect(readError({ flags })).toContain('--http and --grpc both use port 9');
  });
});

describe('retention', () => {
  const dayMs = 86_400_000;

  it('is unlimited by default, and age and size are set independently', () => {
    expect(config({ flags: requiredFlags }).retention).toEqual({ ageMs: null, bytes: null });
    expect(config({ flags: { ...requiredFlags, retention: '7d' } }).retention).toEqual({
      ageMs: 7 * dayMs,
      bytes: null,
    });
    const environment = { QUORATE_RETENTION_BYTES: '50GB' };
    expect(config({ flags: requiredFlags, environment }).retention).toEqual({ ageMs: null, bytes: 50e9 });
  });

  it.each([
    ['7d', 7 * dayMs],
    ['36h', 1.5 * dayMs],
    ['90min', 5_400_000],
    ['45s', 45_000],
    ['1s', 1_000],
    ['36500d', 36_500 * dayMs],
  ])('parses and formats the age %s', (text, ageMs) => {
    expect(config({ flags: { ...requiredFlags, retention: text } }).retention.ageMs).toBe(ageMs);
    expect(formatRetentionFlag(ageMs)).toBe(text);
  });

  it.each([
    ['50GB', 50e9],
    ['500MB', 500e6],
    ['2GiB', 2 ** 31],
    ['1000KiB', 1_024_000],
    ['1234567B', 1_234_567],
    ['1000TB', 1e15],
  ])('parses sizes in decimal and binary units: %s', (text, bytes) => {
    expect(config({ flags: { ...requiredFlags, 'retention-bytes': text } }).retention.bytes).toBe(bytes);
    expect(config({ flags: { ...requiredFlags, 'retention-bytes': formatStorageSize(bytes) } }).retention.bytes).toBe(
      bytes,
    );
  });

  it('treats a size without a unit as bytes', () => {
    expect(config({ flags: { ...requiredFlags, 'retention-bytes': '1000000' } }).retention.bytes).toBe(1e6);
    expect([2 ** 31, 50e9, 1_234_567].map(formatStorageSize)).toEqual(['2GiB', '50GB', '1234567B']);
  });

  it.each(['x', '7', '0d', '-1d', 'd', '36501d', '1,5d', '500ms', '7d 3'])('rejects the age "%s"', (text) => {
    expect(readError({ flags: { ...requiredFlags, retention: text } })).toBe(
      `--retention: ${JSON.stringify(text)} is not a valid duration. Use 1s to 36500d, for example 7d, 36h, 90min, 6mo or 7y.`,
    );
  });

  it.each(['x', '0', '999999', '1,5GB', '-1GB', '1001TB', 'GB', '1000000i'])('rejects the size "%s"', (text) => {
    expect(readError({ flags: { ...requiredFlags, 'retention-bytes': text } })).toBe(
      `--retention-bytes: ${JSON.stringify(text)} is not a valid size. Use 1MB to 1000TB, for example 50GB, 500MB or 2GiB.`,
    );
  });
});

describe('packing', () => {
  const listSources = (value: string | number | boolean): Inputs[] => [
    { flags: { ...requiredFlags, 'pack-after': String(value) } },
    { flags: requiredFlags, environment: { QUORATE_PACK_AFTER: String(value) } },
    { flags: { ...requiredFlags, config: '/c.json' }, file: { 'pack-after': value } },
  ];

  it('packs after five minutes by default, as the help states', () => {
    expect(config({ flags: requiredFlags }).packAfterMs).toBe(30_000);
    expect(nodeSettings['pack-after'].default).toBe('30s');
  });

  it.each([
    ['1h', 3_600_000],
    ['off', null],
    ['OFF', null],
  ])('accepts %s as a flag, as a variable and in a file', (text, packAfterMs) => {
    for (const inputs of listSources(text)) expect(config(inputs).packAfterMs).toBe(packAfterMs);
  });

  it.each(['never', 0, '0s', false, true])('rejects %s from every source, and suggests off', (value) => {
    for (const inputs of listSources(value)) expect(readError(inputs)).toMatch(/^--pack-after: .* use off /);
  });
});

describe('--max-format-level', () => {
  it('sets no limit by default, and can be set by its variable', () => {
    expect(config({ flags: requiredFlags }).maxFormatLevel).toBeNull();
    expect(config({ flags: requiredFlags, environment: { QUORATE_MAX_FORMAT_LEVEL: '16' } }).maxFormatLevel).toBe(16);
  });

  it.each(['15', '99', '1.2.0'])('rejects %s, and names the supported levels', (value) => {
    expect(readError({ flags: { ...requiredFlags, 'max-format-level': value } })).toMatch(
      /^--max-format-level: .* from 16 to /,
    );
  });
});

describe('free space', () => {
  const gibibyte = 1024 ** 3;

  it.each([
    ['3%', { percent: 3, bytes: Number.POSITIVE_INFINITY }],
    ['10GiB', { percent: 50, bytes: 10 * gibibyte }],
  ])('accepts a percentage or a size: %s', (text, freeSpaceMin) => {
    expect(config({ flags: { ...requiredFlags, 'free-space-min': text } }).freeSpaceMin).toEqual(freeSpaceMin);
    expect(config({ flags: requiredFlags }).freeSpaceMin).toEqual({ percent: 5, bytes: 2 * gibibyte });
  });

  it.each(['x', '5', '51%', '5,5%', '%'])('rejects "%s"', (text) => {
    expect(readError({ flags: { ...requiredFlags, 'free-space-min': text } })).toBe(
      `--free-space-min: ${JSON.stringify(text)} is not a valid amount of free space. Use 0% to 50% of the disk, or a size such as 500MB or 2GiB.`,
    );
  });
});

describe('an error names the invalid value and what is allowed', () => {
  const cases: readonly [title: string, inputs: Inputs, message: string][] = [
    [
      'from the environment',
      { flags: requiredFlags, environment: { QUORATE_HTTP: 'abc' } },
      '--http: "abc" (from QUORATE_HTTP) is not a valid address. Use HOST:PORT, for example 127.0.0.1:4318.',
    ],
    [
      'from a flag',
      { flags: { ...requiredFlags, peer: 'a:99999' } },
      '--peer: "a:99999" is not a valid address. Use HOST:PORT, for example 127.0.0.1:4318.',
    ],
    [
      'from the file',
      { flags: { config: '/etc/q.json' }, file: { ...requiredFlags, 'log-level': 'loud' } },
      '--log-level: "loud" (from /etc/q.json, line 1) is not valid. Use one of trace, debug, info, warn, error, silent.',
    ],
    [
      'a wrong type in the file',
      { flags: { config: '/q.json' }, file: { ...requiredFlags, http: { port: 4318 } } },
      '--http: {"port":4318} (from /q.json, line 1) has the wrong type. Use a string in double quotes.',
    ],
    [
      'an unknown mode',
      { flags: { ...requiredFlags, mode: 'eventual' } },
      '--mode: "eventual" is not valid. Use one of cp, ap.',
    ],
    [
      'an empty id',
      { flags: { ...requiredFlags, id: '' } },
      '--id: "" is not a valid node ID. Use at most 63 letters, digits, dots, dashes and underscores, for example n1.',
    ],
    [
      'an id outside the cluster',
      { flags: { ...requiredFlags, id: 'n9' } },
      '--id: "n9" is not in --cluster, which lists n1, n2, n3. Specify one of these IDs, or use --join instead of --cluster to add a new node to a running cluster.',
    ],
    [
      'a cluster without addresses',
      { flags: { ...requiredFlags, cluster: 'n1,n2,n3' } },
      '--cluster: "n1,n2,n3" is not a valid list of nodes. Use ID=HOST:PORT,..., for example n1=127.0.0.1:4319,n2=127.0.0.1:4329,n3=127.0.0.1:4339.',
    ],
    [
      'a duplicate member',
      { flags: { ...requiredFlags, cluster: 'n1=a:1,n1=b:1' } },
      '--cluster: "n1=a:1,n1=b:1" lists n1 twice. List each node once.',
    ],
    [
      'a duplicate address',
      { flags: { ...requiredFlags, cluster: 'n1=a:1,n2=a:1' } },
      '--cluster: "n1=a:1,n2=a:1" assigns the address a:1 to two nodes. Each node needs a unique address.',
    ],
    [
      'the same port for HTTP and peers',
      { flags: { ...requiredFlags, http: '10.0.0.1:4319' } },
      '--http and --peer both use port 4319. Choose a different port for each.',
    ],
    [
      'a missing required setting',
      { flags: { id: 'n1', cluster } },
      '--data is required. Specify --data DIR or set QUORATE_DATA. `quorate init` creates all settings of a new cluster, and `quorate dev` runs one to try out.',
    ],
    [
      'a missing file',
      { flags: { config: '/q.json' } },
      '--config: /q.json cannot be read (ENOENT). Fix the file and try again.',
    ],
    [
      'a file that is a list',
      { flags: { config: '/q.json' }, file: [] },
      '--config: /q.json is invalid (the file must be a JSON object, such as {"id": "n1", "data": "./data/n1"}). Fix the file and try again.',
    ],
  ];
  it.each(cases)('%s', (_title, inputs, message) => expect(readError(inputs)).toBe(message));

  it('a file that is not valid JSON', () => {
    expect(readError({ flags: { config: '/q.json' }, file: '{id' })).toMatch(
      /^--config: \/q\.json is invalid \(JSON syntax error at line 1: .+\)/,
    );
  });

  it('too many members', () => {
    const many = Array.from({ length: 8 }, (_, index) => `n${index}=h:${index + 1}`).join(',');
    expect(readError({ flags: { ...requiredFlags, cluster: many } })).toMatch(
      /lists 8 nodes, but the maximum is 7\. Use three or five\./,
    );
  });
});

describe('unknown settings', () => {
  it('an unknown flag or file key is rejected with the closest match', () => {
    expect(readError({ flags: { ...requiredFlags, htpp: 'x' } })).toBe(
      '--htpp is not a valid setting for this command. Did you mean --http?',
    );
    expect(readError({ flags: { config: '/q.json' }, file: { ...requiredFlags, pear: 'x' } })).toBe(
      '"pear" (in /q.json, line 1) is not a valid setting for this command. Did you mean "peer"?',
    );
  });

  it('the error lists all settings if none is close', () => {
    expect(readError({ flags: { ...requiredFlags, sampling: '7d' } })).toMatch(
      /^--sampling is not a valid setting for this command\. Valid settings are --id, /,
    );
  });

  it('the closest match is chosen by edit distance', () => {
    expect(findNearestName('clutser', ['cluster', 'config'])).toBe('cluster');
    expect(findNearestName('zzz', ['cluster', 'config'])).toBeUndefined();
    expect(findNearestName('fo', ['id', 'to'])).toBe('to');
    expect(findNearestName('fo', ['id'])).toBeUndefined();
  });
});

describe('redaction', () => {
  const hashing = { ...requiredFlags, 'redact-hash': 'tenant', 'redact-key-file': '/key' };

  it('is off by default', () => {
    expect(config({ flags: requiredFlags }).redaction).toBeNull();
    expect(config({ flags: { ...requiredFlags, 'redact-key-file': '/key' } }).redaction).toBeNull();
  });

  it('accepts attribute names, prefixes and --redact-cards', () => {
    const flags = { ...requiredFlags, redact: 'user.email, card.*', 'redact-cards': '' };
    expect(config({ flags }).redaction).toMatchObject({ remove: ['user.email', 'card.*'], hash: [], cards: true });
  });

  it('accepts --redact-prompts', () => {
    const flags = { ...requiredFlags, 'redact-prompts': '' };
    expect(config({ flags }).redaction).toMatchObject({ remove: [], cards: false, prompts: true });
  });

  it('--redact-keep lists attributes, and requires --redact-prompts', () => {
    const flags = { ...requiredFlags, 'redact-keep': 'tenant.id,app.*' };
    expect(config({ flags: { ...flags, 'redact-prompts': '' } }).redaction?.keep).toEqual(['tenant.id', 'app.*']);
    expect(readError({ flags })).toMatch(/^--redact-keep requires --redact-prompts/);
  });

  it('reads the hash key from its file', () => {
    const { redaction } = config({ flags: hashing, file: `${'k'.repeat(32)}\n` });
    expect(redaction).toMatchObject({ hash: ['tenant'], hashKey: new TextEncoder().encode('k'.repeat(32)) });
  });

  it.each(['', 'a,,b', '*', 'a*b', '*.email'])('rejects the attribute list %j', (names) => {
    expect(readError({ flags: { ...requiredFlags, redact: names } })).toMatch(/ is not a valid list of attribute keys/);
  });

  it('rejects a missing or short hash key without revealing it', () => {
    expect(readError({ flags: { ...requiredFlags, 'redact-hash': 'tenant' } })).toMatch(
      /^--redact-hash requires --redact-key-file\./,
    );
    expect(readError({ flags: hashing })).toMatch(/^--redact-key-file: failed to read \/key/);
    const shortKeyError = readError({ flags: hashing, file: 'my key' });
    expect(shortKeyError).toMatch(/^--redact-key-file: \/key must contain at least 32 characters/);
    expect(shortKeyError).not.toContain('my key');
  });
});

it('accepts --tenant-bytes-per-second only with --tenant-header', () => {
  const flags = { ...requiredFlags, 'tenant-bytes-per-second': '5MB' };
  expect(read({ flags: { ...flags, 'tenant-header': true } }).config.tenantBytesPerSecond).toBe(5e6);
  expect(() => read({ flags })).toThrow('requires --tenant-header');
});

describe('valid but risky configurations', () => {
  const securedFlags = { ...requiredFlags, http: '0.0.0.0:4318', auth: '/etc/quorate/auth.json', 'peer-tls': '/tls' };
  it.each([
    ['n1=a:1', /single-node cluster loses its spans/],
    ['n1=a:1,n2=a:2', /2 nodes tolerates no more failures than one of 1/],
    ['n1=a:1,n2=a:2,n3=a:3,n4=a:4', /Use 3 or 5/],
  ])('warns about the cluster size of %s', (members, warning) => {
    const { warnings } = read({ flags: { ...securedFlags, cluster: members } });
    expect(warnings).toEqual([expect.stringMatching(warning)]);
  });

  it('does not warn about three nodes', () => {
    expect(read({ flags: securedFlags }).warnings).toEqual([]);
  });

  it('warns if the node is reachable from other hosts without --auth', () => {
    const listWarnings = (grpc: string): string[] =>
      read({ flags: { ...securedFlags, auth: undefined, grpc } }).warnings;
    const suffix =
      'can read and write all spans and reconfigure the cluster. Use --auth FILE to require authentication (docs/security.md).';
    expect(listWarnings('127.0.0.1:4317')).toEqual([`Anyone who can reach --http 0.0.0.0:4318 ${suffix}`]);
    expect(listWarnings('10.0.0.1:4317')).toEqual([
      `Anyone who can reach --http 0.0.0.0:4318 and --grpc 10.0.0.1:4317 ${suffix}`,
    ]);
  });

  it.each([
    [{ cluster }],
    [{ cluster: 'n1=db1.example:4319' }],
    [{ cluster: 'n1=127.0.0.1:4319', peer: '0.0.0.0:4319' }],
    [{ join: '10.0.0.2:4319', peer: '10.0.0.1:4319' }],
  ])('with %j, the peer port needs --peer-tls or an explicit choice', (addresses) => {
    const flags = { id: 'n1', data: '/data/n1', ...addresses };
    expect(readError({ flags })).toMatch(/--peer-tls.*--allow-insecure-peers/);
    expect(config({ flags, environment: { QUORATE_ALLOW_INSECURE_PEERS: 'true' } }).peerTls).toBeNull();
    expect(config({ flags: { ...flags, 'peer-tls': '/tls' } }).peerTls).not.toBeNull();
  });

  it('warns if HTTP listens only on loopback in a multi-host cluster', () => {
    const warning = /^--http localhost:4318 accepts only local connections, .* Use --http 0.0.0.0:4318 /;
    expect(read({ flags: requiredFlags }).warnings).toEqual([expect.stringMatching(warning)]);
    const local = 'n1=127.0.0.1:1,n2=127.0.0.1:2,n3=127.0.0.1:3';
    expect(read({ flags: { ...requiredFlags, cluster: local } }).warnings).toEqual([]);
  });
});

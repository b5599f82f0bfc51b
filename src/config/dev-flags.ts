/** The flags of `quorate dev`. */
import { join } from 'node:path';
import { type Address, parseHostPort } from '../platform/pipe.ts';
import { type Mode, modes } from '../raft/types.ts';
import { parseCount, createBooleanSetting, createChoiceSetting } from './flag-values.ts';
import { nodeSettings } from './node-flags.ts';
import { ConfigError, readSettings, type SettingSources, type Settings, getDefaultValue } from './settings.ts';

/** Leaves room for five nodes, whose ports are ten apart. */
const maxBasePort = 65_535 - 50;

export const devSettings = {
  sample: createBooleanSetting('Generates sample traces from a simulated online shop.'),
  nodes: createChoiceSetting(['1', '3', '5'], '<3>', 'Number of nodes in a new cluster.'),
  mode: createChoiceSetting(
    modes,
    '<cp>',
    'Replication mode of a new cluster. `cp` acknowledges spans once a quorum has them on disk. `ap` acknowledges once one node has them, and replicates in the background.',
  ),
  data: {
    ...nodeSettings.data,
    description: 'Data directory. Each node uses its own subdirectory.',
    default: '<~/.local/state/quorate/dev>',
  },
  'base-port': {
    kind: 'scalar',
    placeholder: 'PORT',
    description:
      'gRPC port of the first node. HTTP uses the next port. The ports increase by 10 for each subsequent node.',
    parse: (text) => parseCount(text, { min: 1, max: maxBasePort }),
    default: '4317',
  },
} as const satisfies Settings;

export interface DevConfig {
  readonly sample: boolean;
  /** Null selects the size of the existing cluster in `data`, or else 3. */
  readonly nodes: number | null;
  readonly mode: Mode | null;
  readonly data: string;
  readonly basePort: number;
  /** The host on which the client ports listen. */
  readonly host: string;
}

/**
 * Ignores QUORATE_DATA, which may point to the data of a real node. Takes the host from QUORATE_HTTP, which the
 * container image sets to expose the ports. Throws ConfigError.
 */
export function readDevConfig(sources: Omit<SettingSources, 'readFile'>): DevConfig {
  const { flags, environment } = sources;
  const { values } = readSettings(devSettings, { ...sources, readFile: () => '' });
  const {
    sample = false,
    nodes,
    mode = null,
    'base-port': basePort = getDefaultValue(devSettings['base-port']),
  } = values;
  const { HOME: home } = environment;
  const stateHome = environment['XDG_STATE_HOME'] || (home && join(home, '.local/state'));
  if (flags['data'] === undefined && !stateHome)
    throw new ConfigError('--data is required because HOME is not set. Specify --data DIR.');
  const http = readSettings({ http: nodeSettings.http }, { flags: {}, environment, readFile: () => '' }).values.http;
  warnAboutNodeVariables(sources, http, basePort);
  return {
    sample,
    nodes: nodes === undefined ? null : Number(nodes),
    mode,
    data: flags['data'] === undefined ? join(stateHome ?? '', 'quorate/dev') : (values.data ?? ''),
    basePort,
    host: http?.host ?? 'localhost',
  };
}

/** Reports the variables of a single node that have no effect, except for the values that the container image sets. */
function warnAboutNodeVariables(
  { flags, environment, warn }: Omit<SettingSources, 'readFile'>,
  http: Address | undefined,
  basePort: number,
): void {
  const report = (variable: string, advice: string): void => {
    if (environment[variable]) warn?.(`${variable} does not apply to \`quorate dev\` and is ignored. ${advice}`);
  };
  for (const name of ['ID', 'CLUSTER', 'JOIN', 'PEER'])
    report(`QUORATE_${name}`, 'To run one node, use `quorate start`.');
  if (flags['data'] === undefined && environment['QUORATE_DATA'] !== environment['XDG_STATE_HOME'])
    report('QUORATE_DATA', 'Use --data.');
  const basePorts = [basePort, getDefaultValue(devSettings['base-port'])];
  if (http !== undefined && !basePorts.includes(http.port - 1))
    warn?.('`quorate dev` ignores the port in QUORATE_HTTP. Use --base-port.');
  const grpc = parseHostPort(environment['QUORATE_GRPC'] ?? '');
  if (grpc?.host !== (http?.host ?? 'localhost') || !basePorts.includes(grpc.port))
    report('QUORATE_GRPC', 'Set the host with QUORATE_HTTP, and the port with --base-port.');
}

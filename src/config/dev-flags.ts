/** The flags of `quorate dev`. */
import { join } from 'node:path';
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
  return {
    sample,
    nodes: nodes === undefined ? null : Number(nodes),
    mode,
    data: flags['data'] === undefined ? join(stateHome ?? '', 'quorate/dev') : (values.data ?? ''),
    basePort,
    host: http?.host ?? 'localhost',
  };
}

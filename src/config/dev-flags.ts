/** The flags of `quorate dev`. */
import { join } from 'node:path';
import { type Mode, modes } from '../raft/types.ts';
import { createBooleanParser, parseChoice, parseCount } from './flag-values.ts';
import { nodeSettings } from './node-flags.ts';
import { ConfigError, readSettings, type Setting, type SettingSources } from './settings.ts';

/** Leaves room for five nodes, whose ports are ten apart. */
const maxBasePort = 65_535 - 50;

export const devSettings = {
  sample: {
    placeholder: '',
    description: 'Sends traces of a small shop, so that there is something to look at.',
    parse: createBooleanParser('sample'),
    default: 'false',
  },
  nodes: {
    placeholder: '1|3|5',
    description: 'Number of nodes of a new cluster.',
    parse: (text) => parseChoice(text, ['1', '3', '5'] as const),
    default: '<3>',
  },
  mode: {
    placeholder: modes.join('|'),
    description:
      'What an acknowledged export means in a new cluster. `cp`: a majority of the nodes has the spans on disk. `ap`: one node has them, and the others get them soon.',
    parse: (text) => parseChoice(text, modes),
    default: '<cp>',
  },
  data: {
    ...nodeSettings.data,
    description: 'Directory for the data. Each node has its own folder in it.',
    default: '<~/.local/state/quorate/dev>',
  },
  'base-port': {
    placeholder: 'PORT',
    description: 'The port for gRPC. HTTP has the next one. The other nodes begin 10 and 20 higher.',
    parse: (text) => parseCount(text, { min: 1, max: maxBasePort }),
    default: '4317',
  },
} as const satisfies Record<string, Setting<unknown>>;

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
export function readDevConfig({ flags, environment }: Omit<SettingSources, 'readFile'>): DevConfig {
  const { values } = readSettings(devSettings, { flags, environment, readFile: () => '' });
  const {
    sample = false,
    nodes,
    mode = null,
    'base-port': basePort = Number(devSettings['base-port'].default),
  } = values;
  const { HOME: home } = environment;
  const stateHome = environment['XDG_STATE_HOME'] || (home && join(home, '.local/state'));
  if (flags['data'] === undefined && !stateHome)
    throw new ConfigError('--data is missing, and HOME is not set. Give --data DIR.');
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

/** The settings that name a file or directory which a node, a gateway or a backup reads. */
import { gatewaySettings } from '../../config/gateway-flags.ts';
import { startSettings } from '../../config/node-flags.ts';
import type { Settings } from '../../config/settings.ts';

/** The service writes to these, or finds them in its own installation. */
const otherPathSettings: readonly string[] = ['data', 'audit', 'duckdb'];

/** The backup's only files are the client credentials, which the gateway has too. */
export const inputFileSettings: readonly string[] = Object.entries({ ...startSettings, ...gatewaySettings } as Settings)
  .filter(([name, { placeholder }]) => /^(?:FILE|DIR)$/.test(placeholder) && !otherPathSettings.includes(name))
  .map(([name]) => name);

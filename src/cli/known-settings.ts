/** Recognizes the flags and environment variables of all commands. */
import { connectionSettings } from '../config/client-flags.ts';
import { gatewaySettings } from '../config/gateway-flags.ts';
import { startSettings } from '../config/node-flags.ts';
import {
  ConfigError,
  describeUnknownVariables,
  isEmptyVariable,
  type Settings,
  type SettingSources,
  toVariableName,
} from '../config/settings.ts';
import { commands } from './command-tree.ts';

/** The settings of all commands and their subcommands. */
export const settingTables: readonly Settings[] = commands.flatMap((command) => command.settingTables);

/**
 * Whether `argument` is a flag that takes no value, such as `--yes`. This depends on the command: `--archive` takes a
 * value for `quorate start` and `init`, but not for a search.
 */
export const isBooleanFlag = (argument: string, command: string | undefined): boolean =>
  (command === 'start' || command === 'init' ? [startSettings as Settings] : settingTables).some(
    (settings) => argument.startsWith('--') && settings[argument.slice(2)]?.placeholder === '',
  );

type Environment = SettingSources['environment'];

/** The commands that run servers, and the settings of those servers. */
const serverSettings = new Map<unknown, Settings>([
  ['start', startSettings],
  ['dev', startSettings],
  ['gateway', gatewaySettings],
]);

/**
 * Documented variables that are not settings. Compose reads the image, and the Collector its token. The previous release
 * needs the window, so it remains in the environment during an upgrade and a rollback.
 */
const toleratedVariables = ['image', 'token', 'archive-trace-window'].map(toVariableName);

/** Client commands often share a server's environment, so the variables of every command are known everywhere. */
function listUnknownVariables(environment: Environment): string[] {
  const stems = settingTables.flatMap((table) =>
    Object.entries(table).map(([name, { variableStem }]) => variableStem ?? name),
  );
  return describeUnknownVariables(environment, [...stems, 'config']);
}

/**
 * Throws ConfigError if `command` runs a server, and a variable is unknown or is an empty boolean. Either may have been
 * meant to enable a protection, such as `--redact-cards`, whose absence nobody would notice.
 */
export function rejectDoubtfulVariables(environment: Environment, command: unknown): void {
  const settings = serverSettings.get(command);
  if (settings === undefined) return;
  const emptyBooleans = Object.entries(settings)
    .filter(([, { placeholder }]) => placeholder === '')
    .map(([name]) => toVariableName(name))
    .filter((variable) => isEmptyVariable(environment[variable] ?? 'false'));
  const ownVariables = Object.entries(environment).filter(([name]) => !toleratedVariables.includes(name));
  const problems = [
    ...listUnknownVariables(Object.fromEntries(ownVariables)),
    ...emptyBooleans.map((variable) => `${variable} is empty. Set it to true or false.`),
  ];
  if (problems.length > 0) throw new ConfigError(problems.join(' '));
}

/**
 * For a client command, returns a warning for each unknown variable. For a server, returns one for each variable that
 * configures the other kind of server: nodes and gateways can share an environment file.
 */
export function listVariableWarnings(environment: Environment, command?: string): string[] {
  if (!serverSettings.has(command)) return listUnknownVariables(environment);
  if (command === 'dev') return [];
  const ownSettings = { ...connectionSettings, ...serverSettings.get(command) };
  const unusedVariables = Object.keys({ ...startSettings, ...gatewaySettings })
    // The container image sets QUORATE_DATA for every command.
    .filter((name) => !(name in ownSettings) && name !== 'data')
    .map(toVariableName)
    .filter((variable) => /^(?!tcp:)./.test(environment[variable] ?? ''));
  return unusedVariables.map((variable) => `${variable} does not apply to \`quorate ${command}\` and is ignored.`);
}

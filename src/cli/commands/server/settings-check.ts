/** `--check-settings`, with which an upgrade finds invalid settings before it stops the running server. */
import { readCommandSettings } from '../../../config/command-flags.ts';
import { checkSettings } from '../../../config/node-flags.ts';

type Flags = Readonly<Record<string, unknown>>;

/** Separates `--check-settings` from the flags that configure the server. Throws ConfigError. */
export function splitCheckFlag(allFlags: Flags): { readonly isCheckOnly: boolean; readonly flags: Flags } {
  const { 'check-settings': flag, ...flags } = allFlags;
  const values = readCommandSettings(checkSettings, { flags: { 'check-settings': flag }, environment: process.env });
  return { isCheckOnly: values['check-settings'], flags };
}

/** Exits explicitly, because the watchers of the files that were checked would keep the process alive. */
export function finishCheck(): never {
  process.stderr.write('The settings are valid.\n');
  process.exit(0);
}

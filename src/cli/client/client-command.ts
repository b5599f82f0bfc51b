/** Defines the commands that send their requests to one of the nodes in `--url`. */
import type { connectionSettings } from '../../config/client-flags.ts';
import type { ResolvedSettings } from '../../config/command-flags.ts';
import type { Settings } from '../../config/settings.ts';
import { type Command, type CommandDefinition, defineCommand } from '../command.ts';
import { registerNodeUrls } from './credentials.ts';
import { selectNode } from './node-selection.ts';

type ClientTable = Settings & { readonly url: Omit<typeof connectionSettings.url, 'description'> };

/** The settings of a command, in which `url` is the selected node. */
export type ClientSettings<Table extends ClientTable> = Omit<ResolvedSettings<Table>, 'url'> & { readonly url: string };

/** Like `defineCommand`, but selects a node before it calls `run`. */
export const defineClientCommand = <Table extends ClientTable>(
  definition: CommandDefinition<Table, ClientSettings<Table>>,
): Command =>
  defineCommand<Table>({
    ...definition,
    run: async (settings, argv) =>
      definition.run({ ...settings, url: await connectToCluster(settings.url as readonly string[]) }, argv),
  });

/** Records the nodes of `--url` for sessions and failover, and returns the one to use. */
export function connectToCluster(urls: readonly string[]): Promise<string> {
  registerNodeUrls(urls);
  return selectNode(urls);
}

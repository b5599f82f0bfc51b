/** Describes the flags that apply to the whole cluster while this node is the leader, for comparison with its peers. */
import type { LeaderSettings } from '../../common/safety-policy.ts';
import { formatDurationFlag } from '../../config/flag-values.ts';
import type { NodeConfig } from '../../config/node-config.ts';
import { sha256Hex } from '../../platform/digest.ts';
import { WatchedFile, type WatchedFileFlag } from '../watched-file.ts';
import type { ApiResources } from './api-resources.ts';

const formatLabels = (labels: Readonly<Record<string, string>>): string =>
  Object.entries(labels)
    .map((label) => label.join('='))
    .toSorted()
    .join();

/** The result changes when a file is reloaded. A flag that has no effect without another one is omitted. */
export function describeLeaderSettings(
  { archive, nats, ...config }: NodeConfig,
  { watchedFiles, alerting }: Pick<ApiResources, 'watchedFiles' | 'alerting'>,
): LeaderSettings {
  const describeSwitch = (isSet: boolean): string | null => (isSet ? 'set' : null);
  const getDigest = (name: WatchedFileFlag): string | null =>
    watchedFiles.filter((file) => file instanceof WatchedFile).find(({ flag }) => flag === name)?.digest ?? null;
  return {
    archive: archive?.location ?? null,
    ...(archive !== null && {
      'archive-every': formatDurationFlag(archive.everyMs),
      'archive-proofs': describeSwitch(archive.proofs === true),
    }),
    'alert-rules': alerting?.getRulesDigest() ?? null,
    ...(alerting !== null && {
      alertmanager: getDigest('alertmanager'),
      'alertmanager-labels': config.alertmanagerLabels && formatLabels(config.alertmanagerLabels),
      'alert-webhook': getDigest('alert-webhook'),
      'alert-gateway': config.alertGateway && sha256Hex(Buffer.from(config.alertGateway)),
      'alert-gateway-token': describeSwitch(config.alertGatewayToken !== null),
      prices: getDigest('prices'),
    }),
    'watch-changes': describeSwitch(config.watchChanges || config.changeWebhook !== null),
    'change-webhook': getDigest('change-webhook'),
    'service-graph': describeSwitch(config.serviceGraph),
    nats: nats && nats.servers.toSorted().join(),
    ...(nats !== null && { 'nats-subject': nats.subject }),
  };
}

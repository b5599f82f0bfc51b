/** Loads a node's certificates for client connections (`--tls`) and for peer connections (`--peer-tls`). */
import type { ClientTls } from '../http/tls.ts';
import type { ServerMetrics } from '../metrics/server-metrics.ts';
import type { NodeConfig } from '../../config/node-config.ts';
import type { Logger } from '../../common/logger.ts';
import type { Clock } from '../../platform/clock.ts';
import { CertificateFiles } from '../../platform/real/certificate-files.ts';
import { PeerTls } from '../../platform/real/peer-tls.ts';

interface CertificateOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Pick<ServerMetrics, 'registerLabeledCounter' | 'registerLabeledGauge'>;
}

interface NodeCertificates {
  /** Null if clients connect without TLS. */
  readonly tls: ClientTls | null;
  /** Null if peers connect without TLS. */
  readonly peerTls: PeerTls | null;
  /** The certificate files in use, which the caller watches for changes. */
  readonly files: readonly CertificateFiles[];
}

/** Reads the configured certificate files. Rejects with a one-line error if they are invalid. */
export async function openCertificates(
  config: Pick<NodeConfig, 'id' | 'tls' | 'peerTls'>,
  options: CertificateOptions,
): Promise<NodeCertificates> {
  const { tls, peerTls } = config;
  const trustMode = tls?.clientCertificates === 'none' ? 'nobody' : 'clients';
  const nodeId = peerTls?.san == null ? config.id : null;
  const clientFiles =
    tls && (await CertificateFiles.open({ ...options, ...tls, flag: '--tls', trustMode, node: null }));
  const peerFiles =
    peerTls &&
    (await CertificateFiles.open({ ...options, ...peerTls, flag: '--peer-tls', trustMode: 'peers', node: nodeId }));
  const certificates = Object.entries({ clients: clientFiles, peers: peerFiles }).flatMap(([purpose, files]) =>
    files ? [{ purpose, files }] : [],
  );
  const createCollectorByPurpose = (read: (files: CertificateFiles) => number) => () =>
    Object.fromEntries(certificates.map(({ purpose, files }) => [purpose, read(files)]));
  options.metrics.registerLabeledGauge(
    'use',
    'quorate_tls_certificate_not_after_timestamp_seconds',
    'Certificate expiry time in seconds since the Unix epoch, by use (clients or peers).',
    createCollectorByPurpose(({ expiresAtMs: expiresMs }) => expiresMs / 1_000),
  );
  options.metrics.registerLabeledCounter(
    'use',
    'quorate_tls_reload_failures_total',
    'Failed certificate reloads. The previous certificates stay in use, and the cause is logged.',
    createCollectorByPurpose(({ failureCount }) => failureCount),
  );
  return {
    tls: tls &&
      clientFiles && {
        createServer: (serverOptions) => clientFiles.createServer(serverOptions),
        allowsPlaintext: tls.mode === 'prefer',
      },
    peerTls: peerTls && peerFiles && new PeerTls({ ...peerTls, certificateFiles: peerFiles }),
    files: certificates.map(({ files }) => files),
  };
}

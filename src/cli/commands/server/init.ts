/** `quorate init`: writes the certificates, tokens and settings of a secured cluster, and prints the next steps. */
import { join, relative } from 'node:path';
import { pluralize } from '../../../common/format.ts';
import { programCommand, programName } from '../../../common/program-files.ts';
import { formatRetentionFlag } from '../../../config/flag-values.ts';
import { isLoopback } from '../../../platform/hosts.ts';
import { defineCommand, formatDocsCommand, getArgumentValues, printWarning } from '../../command.ts';
import { type Deployment, getBackupKeepMs, type InitSettings, planDeployment } from '../../init/deployment.ts';
import { usesBucket, writeDeployment } from '../../init/write-deployment.ts';
import { quoteForShell } from '../../../common/shell-words.ts';
import { initSettings } from './init-settings.ts';

export const initCommand = defineCommand({
  command: 'init [hosts..]',
  describe: 'Create the certificates, tokens and settings of a secured cluster',
  args: { hosts: 'One, three or five host names or IP addresses, which clients and the other hosts can reach' },
  settings: initSettings,
  examples: {
    '$0 init db1.example.com db2.example.com db3.example.com --retention 30d \\\n  --gateway traces.example.com --backup s3://backups/quorate':
      '',
    '$0 init 127.0.0.1 127.0.0.2 127.0.0.3 --retention 7d --backup "$PWD/backup"': 'Three nodes on this machine',
  },
  epilogue: `${formatDocsCommand('deploy')} describes the files and the next steps.`,
  run: async (settings, argv) => {
    const deployment = planDeployment(getArgumentValues(argv, 'hosts', 1), settings);
    await writeDeployment(settings.output, deployment);
    process.stdout.write(formatNextSteps(deployment, settings));
    const { hosts, gateway, applicationUrl } = deployment;
    if (gateway !== null && hosts.length > 1 && hosts[0]?.url === applicationUrl)
      printWarning(
        `sdk.env names only n1, so applications lose spans while that node is down. Run \`gateway/start gateway\` on each application host and set OTEL_EXPORTER_OTLP_ENDPOINT to ${gateway.url}, or run init with --gateway or --shared-name.`,
      );
  },
});

function formatNextSteps({ hosts, gateway, sharedName, applicationUrl }: Deployment, settings: InitSettings): string {
  const { output, retention, archive, backup } = settings;
  const relativePath = relative(process.cwd(), output);
  // The shell searches the PATH for `. FILE` unless the name has a slash, and `scp` takes a leading dash for a flag.
  const directory = /^\w/.test(relativePath) ? relativePath : output;
  const getPath = (...names: string[]): string => quoteForShell(join(directory, ...names));
  const backupHost = hosts.find((host) => host.backup !== null);
  const bucketFiles = hosts.flatMap(({ id, node, backup: backupEnvironment }) => [
    ...(usesBucket(node) ? [getPath(id, 'quorate.env')] : []),
    ...(usesBucket(backupEnvironment) ? [getPath(id, 'backup.env')] : []),
  ]);
  const prefix = programName === 'quorate' ? '' : `QUORATE=${quoteForShell(programName)} `;
  const formatInstallCommand = (id: string, host: string): string =>
    `scp -rp ${getPath(id)} ${quoteForShell(host.includes(':') ? `[${host}]:` : `${host}:`)} && ssh -t ${host} sudo ${id}/start systemd`;
  const gatewayHosts = settings.gateway === null ? [] : (gateway?.hosts ?? []);
  const gatewayStep = gatewayHosts.some(isLoopback)
    ? ['Run the gateway on each host that runs applications:', `${prefix}${getPath('gateway', 'start')} gateway`]
    : ['Start the gateway in the same way:', ...gatewayHosts.map((host) => formatInstallCommand('gateway', host))];
  const sharedNameStep = [
    `Point ${sharedName} to these hosts. A load balancer should check /readyz:`,
    (gatewayHosts.length > 0 ? gatewayHosts : hosts.map(({ host }) => host)).join(' '),
  ];
  const startStep = hosts.every(({ host }) => isLoopback(host))
    ? [
        `Run each command in its own terminal${hosts.length === 1 ? `, or install a service with \`sudo ${getPath('n1', 'start')} systemd\`` : ''}:`,
        ...hosts.map(({ id }) => `${prefix}${getPath(id, 'start')} node`),
        ...(backupHost ? [`${prefix}${getPath(backupHost.id, 'start')} backup`] : []),
      ]
    : [
        `Install the Debian package on each host, and start its node. With the container image, replace \`systemd\` with \`docker\`:`,
        ...hosts.map(({ id, host }) => formatInstallCommand(id, host)),
      ];
  const steps = [
    ...(bucketFiles.length > 0
      ? [['Unless the hosts have a role for the bucket, add its credentials to:', ...bucketFiles]]
      : []),
    startStep,
    ...(gatewayHosts.length > 0 ? [gatewayStep] : []),
    ...(sharedName === null ? [] : [sharedNameStep]),
    ['Check the cluster:', `. ${getPath('cli.env')} && ${programCommand} cluster status`],
    ['Run an application with the settings for OpenTelemetry SDKs:', `. ${getPath('sdk.env')}`],
    [
      `Trust ${getPath('ca.crt')} in your browser, and sign in to the web UI with the token in ${getPath('operator.token')}:`,
      applicationUrl,
    ],
  ];
  return [
    `Created ${directory} for ${pluralize(hosts.length, 'node')} with TLS and tokens. Keep it secret: it has the key of the CA.`,
    `Retention: ${formatRetentionFlag(retention)}`,
    `Archive:   ${archive === null ? 'none' : `${archive}, kept ${settings['archive-keep']?.text ?? 'forever'}`}`,
    `Backup:    ${backupHost ? `${backup} from ${backupHost.host}, kept ${formatRetentionFlag(getBackupKeepMs(settings))}` : 'none'}`,
    ...(hosts.length === 1 && backup === null
      ? ['A single node without a backup loses its spans if its disk fails.']
      : []),
    ...steps.flatMap(([title, ...lines], position) => [
      '',
      `${position + 1}. ${title}`,
      ...lines.map((line) => `     ${line}`),
    ]),
    '',
    `The certificates expire in a year. ${formatDocsCommand('security')} explains how to renew them, and ${formatDocsCommand('deploy')} how to change settings.`,
    '',
  ].join('\n');
}

/** Which values the Helm chart of cluster/chart takes. Helm refuses all others, also a misspelt setting. */
import { gatewaySettings } from '../../src/config/gateway-flags.ts';
import { nodeSettings } from '../../src/config/node-flags.ts';

/** The chart itself sets these, so that they fit its objects. */
const ofChart = new Set(['id', 'data', 'cluster', 'join', 'http', 'grpc', 'peer', 'advertise', 'tls', 'peer-tls']);
/** With --auth, the command that runs before a pod stops needs a token. */
const settings = [...Object.keys(nodeSettings).filter((name) => !ofChart.has(name)), 'token-file'];

const object = (properties: Readonly<Record<string, object>>): object => ({
  type: 'object',
  additionalProperties: false,
  properties,
});
const text = { type: 'string' };
const flag = { type: 'boolean' };
const list = { type: 'array', items: { type: 'object' } };
const textMap = { type: 'object', additionalProperties: text };
const flags = (names: readonly string[]): object =>
  object(Object.fromEntries(names.map((name) => [name, { type: ['string', 'number', 'boolean'] }])));

export function chartSchema(): string {
  const schema = {
    $schema: 'http://json-schema.org/draft-07/schema#',
    ...object({
      replicas: { enum: [3, 5] },
      image: text,
      settings: flags(settings),
      gatewaySettings: flags(Object.keys(gatewaySettings).filter((name) => !ofChart.has(name))),
      secret: text,
      env: list,
      envFrom: list,
      volumes: list,
      volumeMounts: list,
      serviceAccount: object({ create: flag, name: text, annotations: textMap, automountToken: flag }),
      imagePullSecrets: list,
      tolerations: list,
      nodeSelector: textMap,
      affinity: { type: 'object' },
      podAnnotations: textMap,
      podSecurityContext: { type: 'object' },
      storage: object({ size: text, class: text }),
      resources: { type: 'object' },
      gateways: { type: 'integer', minimum: 0 },
      tls: flag,
      monitoring: flag,
      // Helm has these two if another chart needs this one.
      global: { type: 'object' },
      enabled: flag,
    }),
  };
  return `${JSON.stringify(schema, null, 2)}\n`;
}

import type { Archive } from '../archive/archive.ts';
import type { Deletions } from '../service/deletion/deletions.ts';
import type { ClusterAdmin } from '../replication/cluster-admin.ts';
import type { ClientLimits } from '../common/limits.ts';
import type { Logger } from '../common/logger.ts';
import type { RedactionRules } from '../otlp/redaction/redaction-rules.ts';
import type { Clock } from '../platform/clock.ts';
import type { Executor } from '../platform/executor.ts';
import type { QueryService, TraceService } from '../service/trace-store.ts';
import type { Audit } from './auth/audit.ts';
import type { ClientWarnings } from './http/client-warnings.ts';
import type { Authorizer } from './auth/door.ts';
import type { ClientTls } from './http/tls.ts';
import type { Intake } from './otlp/intake.ts';
import type { JsonWork } from './json/json-work.ts';
import type { LoopDelay } from './metrics/loop-delay.ts';
import type { Meters } from './metrics/meters.ts';
import type { PriceList } from './prices/prices.ts';
import type { SelfTraces } from './self-traces/self-traces.ts';
import type { SignInPlugin } from './auth/sign-in/sign-in-plugin.ts';

/** What the servers need, of a node and of a gateway alike. */
export interface ServerOptions {
  readonly door: Authorizer;
  readonly audit: Audit;
  /** null: clients connect without TLS. */
  readonly tls: ClientTls | null;
  readonly intake: Intake;
  readonly meters: Meters;
  /** null: requests do not become spans. */
  readonly selfTraces: SelfTraces | null;
  readonly limits: ClientLimits;
  /** Connections that the HTTP port may have, and the gRPC port as many. */
  readonly connectionsMax: number;
  /** For how long a new connection takes requests, in ms. Then its client connects again, perhaps to a node that was added. */
  readonly connectionAgeMs: () => number;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Origins of the web pages that may use this node; `*` allows every origin. */
  readonly corsOrigins: readonly string[];
  /** Logs the mistakes of clients. */
  readonly warnings: ClientWarnings;
  /** The routes where people sign in; absent: nobody can. */
  readonly signInRoutes?: SignInPlugin | undefined;
  /** The ports of this node, to be named to clients on the wrong port. They are known once the node listens. */
  readonly ports: { readonly http: number; readonly grpc: number };
}

/** What every group of routes of a node needs. */
export interface ApiOptions extends ServerOptions {
  readonly store: TraceService;
  readonly cluster: ClusterAdmin;
  readonly archive: Pick<
    Archive,
    'status' | 'change' | 'cleaned' | 'files' | 'holds' | 'integrity' | 'newest' | 'proofs' | 'succession' | 'whole'
  >;
  readonly deletions: Pick<Deletions, 'all' | 'erase' | 'nodesOf' | 'nodesBehind' | 'prepareSearch'>;
  /** The redaction flags of this node; null if it has none. */
  readonly redaction: RedactionRules | null;
  readonly executor: Executor;
  readonly json: JsonWork;
  /** What tokens cost. Absent: nobody has said it. */
  readonly prices?: PriceList | undefined;
}

/** What routes read traces from: a node, or the clusters of a gateway. */
export interface Queried {
  readonly store: QueryService;
}

/** What the routes that report the state of the node need. */
export interface StatusOptions extends ApiOptions {
  readonly loopDelay: LoopDelay;
}

/** The ingest route of Zipkin's API v2, to which reporters send spans (docs/integrations.md). */
import type { FastifyInstance, FastifyRequest } from 'fastify';
import { badRequest } from '../../common/errors.ts';
import { asQuorateError, toExportRejection } from '../http/error-responses.ts';
import type { ApiOptions, ServerOptions } from '../api-options.ts';
import { toIncomingBody, getClientInfo, discardBody } from '../otlp/otlp-http.ts';
import { createUnsupportedCodingError, parseContentCoding } from '../otlp/request-body.ts';
import { translateZipkinSpans } from './translate-spans.ts';

export async function zipkinIngestRoutes(
  server: FastifyInstance,
  { clock, executor, ingestPipeline, limits, logger, metrics }: ServerOptions & Pick<ApiOptions, 'executor'>,
): Promise<void> {
  server.setErrorHandler((thrown, _request, reply) => {
    const error = asQuorateError(thrown, logger);
    metrics.countRejection(error);
    const { httpStatus, headers } = toExportRejection(error);
    return reply.code(httpStatus).headers(headers).type('text/plain').send(error.message);
  });
  // As with OTLP exports, the body is read only after admission.
  server.removeAllContentTypeParsers();
  server.addContentTypeParser('*', (_request, payload, done) => done(null, payload));
  server.post('/api/v2/spans', { config: { role: 'write' } }, async (request: FastifyRequest, reply) => {
    const { raw, principal, headers } = request;
    try {
      const coding = parseContentCoding(headers['content-encoding']);
      if (coding === undefined) throw createUnsupportedCodingError(headers['content-encoding']);
      const isProtobuf = headers['content-type']?.startsWith('application/x-protobuf') === true;
      let totalSpanCount = 0;
      const { mode, rejectedSpans, message } = await ingestPipeline.ingest({
        protocol: 'http',
        encoding: isProtobuf ? 'protobuf' : 'json',
        body: toIncomingBody(raw, coding),
        client: getClientInfo(raw),
        principal,
        translate: async (body) => {
          const translated = await executor.run(translateZipkinSpans(body, isProtobuf, clock.nowMs(), limits));
          totalSpanCount = translated.spanCount + translated.rejected.count;
          return translated;
        },
      });
      // Zipkin has no partial success, and a reporter drops its whole batch on a 400, so fail only if every span was
      // rejected. Reporters ignore the body of a 202; it is there for humans.
      if (rejectedSpans > 0 && rejectedSpans >= totalSpanCount) throw badRequest(message);
      void reply.code(202).header('quorate-mode', mode);
      const text =
        rejectedSpans === 0 ? message : `${rejectedSpans} of ${totalSpanCount} spans were not stored: ${message}`;
      return await (text === '' ? reply.send() : reply.type('text/plain').send(`${text}\n`));
    } catch (error) {
      discardBody(raw, limits.requestBytesMax);
      throw error;
    }
  });
}

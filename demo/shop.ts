/**
 * A small shop with five services, instrumented with the OpenTelemetry SDK like a real application: each service has
 * its own tracer provider and resource, and spans have events, errors and links. Only the timestamps are synthetic, so
 * placing an order takes no real time.
 */
import { ROOT_CONTEXT, SpanKind, SpanStatusCode, trace } from '@opentelemetry/api';
import type { Attributes, Context, Span } from '@opentelemetry/api';
import { resourceFromAttributes } from '@opentelemetry/resources';
import { TracerProvider, BatchSpanProcessor } from '@opentelemetry/sdk-trace';
import type { SpanExporter } from '@opentelemetry/sdk-trace';

export const services = ['frontend', 'cart', 'checkout', 'payment', 'shipping'] as const;
export type Service = (typeof services)[number];

/** The trace of one order. */
export interface Order {
  readonly traceId: string;
  readonly spanIds: readonly string[];
  readonly failed: boolean;
}

interface SpanSpec {
  readonly service: Service;
  readonly name: string;
  readonly kind: SpanKind;
  readonly attributes: Attributes;
  /** Milliseconds since the start of the order. */
  readonly startOffsetMs: number;
  readonly endOffsetMs: number;
}

const products = ['espresso machine', 'milk jug', 'grinder', 'cups', 'scale'];

export class Shop {
  readonly #providers: Record<Service, TracerProvider>;
  #orderCount = 0;

  constructor(getExporter: (service: Service) => SpanExporter) {
    const createProvider = (service: Service): TracerProvider =>
      new TracerProvider({
        resource: resourceFromAttributes({
          'service.name': service,
          'service.version': '1.4.2',
          'service.instance.id': `${service}-1`,
          'deployment.environment.name': 'demo',
        }),
        spanProcessors: [
          new BatchSpanProcessor({ exporter: getExporter(service), scheduledDelayMillis: 40, maxExportBatchSize: 128 }),
        ],
      });
    this.#providers = {
      frontend: createProvider('frontend'),
      cart: createProvider('cart'),
      checkout: createProvider('checkout'),
      payment: createProvider('payment'),
      shipping: createProvider('shipping'),
    };
  }

  /** Places one order, producing nine to eleven spans. Every eighth order fails at the payment step. */
  placeOrder(): Order {
    this.#orderCount += 1;
    const orderNumber = this.#orderCount;
    const hasFailed = orderNumber % 8 === 0;
    const product = products[orderNumber % products.length] ?? 'cups';
    const timeScale = 1 + (orderNumber % 7) / 5;
    const startMs = Date.now() - 400;
    const spans: Span[] = [];
    const withSpan = (
      parent: Context,
      spec: SpanSpec,
      body: (context: Context, span: Span) => void = () => undefined,
    ): Span => {
      const tracer = this.#providers[spec.service].getTracer('shop', '1.4.2');
      const { name, kind, attributes } = spec;
      const span = tracer.startSpan(
        name,
        { kind, attributes, startTime: startMs + spec.startOffsetMs * timeScale },
        parent,
      );
      spans.push(span);
      body(trace.setSpan(parent, span), span);
      span.end(startMs + spec.endOffsetMs * timeScale);
      return span;
    };
    const fail = (span: Span, message: string): void => {
      span.setStatus({ code: SpanStatusCode.ERROR, message });
    };

    const pageSpec: SpanSpec = {
      service: 'frontend',
      name: 'POST /checkout',
      kind: SpanKind.SERVER,
      startOffsetMs: 0,
      endOffsetMs: 96,
      attributes: {
        'http.request.method': 'POST',
        'http.route': '/checkout',
        'http.response.status_code': hasFailed ? 402 : 200,
        'user.id': `customer-${orderNumber % 41}`,
      },
    };
    withSpan(ROOT_CONTEXT, pageSpec, (pageContext, pageSpan) => {
      if (hasFailed) fail(pageSpan, 'the order was not placed');
      withSpan(pageContext, createRpcSpec('cart', 'GetCart', 4, 15), (cartContext, cartSpan) => {
        cartSpan.addEvent('cart loaded', { items: 1 + (orderNumber % 4) }, startMs + 13 * timeScale);
        withSpan(cartContext, createQuerySpec('cart', 'GET cart', 'redis', 6, 12));
      });
      withSpan(pageContext, createRpcSpec('checkout', 'PlaceOrder', 18, 90), (orderContext, orderSpan) => {
        orderSpan.setAttributes({ 'order.number': orderNumber, 'order.product': product });
        withSpan(orderContext, createQuerySpec('checkout', 'INSERT orders', 'postgresql', 20, 27));
        const payment = withSpan(
          orderContext,
          createRpcSpec('payment', 'Charge', 30, 62),
          (chargeContext, chargeSpan) => {
            withSpan(
              chargeContext,
              {
                service: 'payment',
                name: 'POST bank.example/charges',
                kind: SpanKind.CLIENT,
                startOffsetMs: 33,
                endOffsetMs: 60,
                attributes: {
                  'server.address': 'bank.example',
                  'http.response.status_code': hasFailed ? 402 : 201,
                  'payment.amount': 19.5 + (orderNumber % 80),
                },
              },
              (_, bankSpan) => {
                if (!hasFailed) return;
                bankSpan.recordException(
                  { name: 'CardDeclined', message: 'the bank refused the card' },
                  startMs + 58 * timeScale,
                );
                fail(bankSpan, 'card declined');
              },
            );
            if (hasFailed) fail(chargeSpan, 'card declined');
          },
        );
        if (hasFailed) {
          fail(orderSpan, 'payment failed');
          return;
        }
        withSpan(orderContext, createRpcSpec('shipping', 'ShipOrder', 65, 84), (shippingContext, shippingSpan) => {
          // Link the shipment to the payment that released it, which is in another branch of the trace.
          shippingSpan.addLink({ context: payment.spanContext(), attributes: { reason: 'paid by' } });
          shippingSpan.addEvent(
            'label printed',
            { carrier: orderNumber % 2 === 0 ? 'bike' : 'van' },
            startMs + 80 * timeScale,
          );
          withSpan(shippingContext, createQuerySpec('shipping', 'INSERT parcels', 'postgresql', 68, 76));
        });
        withSpan(orderContext, {
          service: 'checkout',
          name: 'publish order.placed',
          kind: SpanKind.PRODUCER,
          startOffsetMs: 85,
          endOffsetMs: 88,
          attributes: { 'messaging.system': 'rabbitmq', 'messaging.destination.name': 'order.placed' },
        });
      });
    });
    return {
      traceId: spans[0]?.spanContext().traceId ?? '',
      spanIds: spans.map((span) => span.spanContext().spanId),
      failed: hasFailed,
    };
  }

  /** Passes all buffered spans to the exporters. Errors are ignored here, because the exporters track the outcome. */
  async flush(): Promise<void> {
    await Promise.allSettled(services.map(async (service) => this.#providers[service].forceFlush()));
  }

  async shutdown(): Promise<void> {
    await Promise.allSettled(services.map(async (service) => this.#providers[service].shutdown()));
  }
}

function createRpcSpec(service: Service, method: string, startOffsetMs: number, endOffsetMs: number): SpanSpec {
  const attributes = { 'rpc.system': 'grpc', 'rpc.service': `shop.${service}`, 'rpc.method': method };
  return { service, name: `${service}/${method}`, kind: SpanKind.SERVER, attributes, startOffsetMs, endOffsetMs };
}

function createQuerySpec(
  service: Service,
  name: string,
  system: string,
  startOffsetMs: number,
  endOffsetMs: number,
): SpanSpec {
  const attributes = { 'db.system.name': system, 'db.query.summary': name };
  return { service, name, kind: SpanKind.CLIENT, attributes, startOffsetMs, endOffsetMs };
}

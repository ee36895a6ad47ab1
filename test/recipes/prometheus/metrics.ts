import { isIsolatedProcess } from '@kinetis/nestjs-queue';
import { metrics } from '@opentelemetry/api';
import { PrometheusExporter } from '@opentelemetry/exporter-prometheus';
import { MeterProvider } from '@opentelemetry/sdk-metrics';

export async function serveMetrics(defaultPort: number): Promise<void> {
  // The child processes of isolated jobs run the worker's entry file too, and would find its port in use.
  if (isIsolatedProcess()) return;

  const host = process.env.METRICS_HOST ?? '127.0.0.1';
  const port = Number(process.env.METRICS_PORT ?? defaultPort);
  const exporter = new PrometheusExporter({ host, port, preventServerStart: true });
  metrics.setGlobalMeterProvider(new MeterProvider({ readers: [exporter] }));
  // This rejects if the port is in use. An exporter that starts by itself would hide that error.
  await exporter.startServer();
}

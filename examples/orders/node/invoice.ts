// The TypeScript side of the order pipeline: a worker that invoices the charged orders, until SIGTERM or SIGINT.

import { setTimeout as sleep } from "node:timers/promises";
import { Client, type Job } from "baton-client";
import { injectTraceContext, traceJobs } from "baton-client/opentelemetry";
import { startTracing } from "./tracing.ts";

interface ChargedOrder {
  id: string;
  customer: string;
  cents: number;
  payment: string;
}

startTracing();
const client = new Client({ pushMiddleware: [injectTraceContext] });
const invoices = client.queue<ChargedOrder>("orders.invoice");
const notifications = client.queue<ChargedOrder & { invoice: string }>("orders.notify");

/** Stands for rendering and storing an invoice. Its name depends only on the order, so a second run overwrites the first. */
async function storeInvoice(order: ChargedOrder, signal: AbortSignal): Promise<string> {
  await sleep(100, undefined, { signal });
  return `invoice-${order.id}.pdf`;
}

async function issueInvoice(job: Job<ChargedOrder>): Promise<void> {
  const order = job.payload;
  const invoice = await storeInvoice(order, job.signal);
  // The output, the follow-up and the acknowledgement are one commit.
  job.setOutput({ invoice, payment: order.payment });
  job.thenPush(notifications, { ...order, invoice });
}

try {
  await invoices.work(issueInvoice, { concurrency: 16, handleSignals: true, middleware: [traceJobs()] }).done;
} finally {
  await client.close();
}

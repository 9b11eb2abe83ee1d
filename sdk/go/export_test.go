package baton

// FailBack attempts a failback without its delay.
func (c *Client) FailBack() bool { return c.t.failBack() }

// PushesTo returns the number of pushes to a group that are in progress.
func (q *Queue) PushesTo(group string) int {
	q.c.pushOrder.mu.Lock()
	defer q.c.pushOrder.mu.Unlock()
	return q.c.pushOrder.queues[q.orderName(object{"group": group}, "group")].Len()
}

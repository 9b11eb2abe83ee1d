package baton

// FailBack attempts a failback without its delay.
func (c *Client) FailBack() bool { return c.t.failBack() }

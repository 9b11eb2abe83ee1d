//! A minimal HTTP/1.1 client. It needs no task per connection, so that the generator leaves the CPU to the servers.

use std::net::{IpAddr, SocketAddr};

use anyhow::{Result, anyhow, ensure};
use bytes::{Buf, BytesMut};
use httparse::Status;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpSocket;
use tokio_rustls::TlsConnector;

trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

pub struct Connection {
    socket: Box<dyn Socket>,
    buffer: BytesMut,
}

impl Connection {
    pub async fn open(from: IpAddr, to: SocketAddr, tls: Option<TlsConnector>) -> Result<Self> {
        let socket = TcpSocket::new_v4()?;
        socket.bind((from, 0).into())?;
        let stream = socket.connect(to).await?;
        stream.set_nodelay(true)?;
        let socket: Box<dyn Socket> = match tls {
            Some(tls) => Box::new(tls.connect(to.ip().into(), stream).await?),
            None => Box::new(stream),
        };
        let buffer = BytesMut::new();
        Ok(Self { socket, buffer })
    }

    /// Returns whether the status is 200, and the body. For a successful stream, returns only the first chunk.
    pub async fn send(&mut self, request: &str, is_stream: bool) -> Result<(bool, BytesMut)> {
        self.socket.write_all(request.as_bytes()).await?;
        self.socket.flush().await?;
        let (is_ok, length) = loop {
            self.fill(self.buffer.len() + 1).await?;
            if let Some(head) = self.take_head()? {
                break head;
            }
        };
        if let Some(length) = length {
            self.fill(length).await?;
            return Ok((is_ok, self.buffer.split_to(length)));
        }
        let mut body = BytesMut::new();
        loop {
            let chunk = self.chunk().await?;
            body.extend_from_slice(&chunk);
            if chunk.is_empty() || is_ok && is_stream {
                return Ok((is_ok, body));
            }
        }
    }

    /// Returns the next chunk of the response, which is empty at its end.
    pub async fn chunk(&mut self) -> Result<BytesMut> {
        loop {
            let size = httparse::parse_chunk_size(&self.buffer).map_err(|e| anyhow!("{e}"))?;
            if let Status::Complete((start, size)) = size {
                let size = usize::try_from(size)?;
                self.fill(start + size + 2).await?;
                self.buffer.advance(start);
                let chunk = self.buffer.split_to(size);
                self.buffer.advance(2);
                return Ok(chunk);
            }
            self.fill(self.buffer.len() + 1).await?;
        }
    }

    /// Consumes the head of a response if it is complete. Returns whether the status is 200, and the content length.
    fn take_head(&mut self) -> Result<Option<(bool, Option<usize>)>> {
        let mut headers = [httparse::EMPTY_HEADER; 32];
        let mut response = httparse::Response::new(&mut headers);
        let Status::Complete(end) = response.parse(&self.buffer)? else {
            return Ok(None);
        };
        let mut head = (response.code == Some(200), None);
        for header in response.headers {
            if header.name.eq_ignore_ascii_case("content-length") {
                head.1 = Some(std::str::from_utf8(header.value)?.parse()?);
            }
        }
        self.buffer.advance(end);
        Ok(Some(head))
    }

    async fn fill(&mut self, length: usize) -> Result<()> {
        while self.buffer.len() < length {
            self.buffer.reserve(1024);
            let read = self.socket.read_buf(&mut self.buffer).await?;
            ensure!(read > 0, "the member closed the connection");
        }
        Ok(())
    }
}

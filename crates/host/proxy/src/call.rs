//! The facts that decide where a request goes. A request that waits asks again after each change of the tables.

use std::net::IpAddr;
use std::rc::Rc;

use bytes::Bytes;
use http::header::{CONNECTION, HOST, TE, TRANSFER_ENCODING, UPGRADE};
use http::uri::{Authority, PathAndQuery, Scheme};
use http::{HeaderValue, Request, Uri, Version};
use hyper::body::Body as _;
use proxy::spelling;

use crate::headers;
use crate::refusal::Refusal;
use crate::shard::{Shard, Target};
use crate::upload::Upload;

pub(crate) struct Call {
    /// `HOST[:PORT]`, as the client wrote it.
    pub(crate) authority: HeaderValue,
    pub(crate) path: PathAndQuery,
    pub(crate) client: IpAddr,
    pub(crate) is_https: bool,
    pub(crate) wants_websocket: bool,
}

impl Call {
    pub(crate) fn find(&self, shard: &Shard) -> Result<Option<Rc<Target>>, Refusal> {
        let host = spelling::host(self.authority.as_bytes())?;
        let path = spelling::path(self.path.path())?;
        Ok(shard.router.borrow().find(&host, &path).cloned())
    }

    pub(crate) fn admit(&self, target: &Target) -> Result<(), Refusal> {
        let from = &target.service.from;
        if !from.is_empty() && !headers::is_among(from, self.client) {
            Err(Refusal::Forbidden)
        } else if !self.is_https && !target.route.is_plain {
            Err(Refusal::NotHttps)
        } else {
            Ok(())
        }
    }

    /// Puts a request into the form of HTTP/1.1, whichever form it has.
    pub(crate) fn shape_for_http1(&self, request: &mut Request<Upload>) {
        *request.version_mut() = Version::HTTP_11;
        *request.uri_mut() = self.path.clone().into();
        let has_length = request.body().size_hint().exact().is_some();
        let fields = request.headers_mut();
        fields.insert(HOST, self.authority.clone());
        if !has_length {
            // Otherwise hyper drops the body of a GET.
            fields.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
        }
        if self.wants_websocket {
            headers::set_websocket_upgrade(fields);
        } else if fields.contains_key(TE) {
            fields.insert(CONNECTION, HeaderValue::from_static("te"));
        }
    }

    /// Puts a request into the form of HTTP/2, whichever form it has.
    pub(crate) fn shape_for_h2c(&self, request: &mut Request<Upload>) -> Result<(), Refusal> {
        let authority =
            Authority::from_maybe_shared(Bytes::copy_from_slice(self.authority.as_bytes()));
        let uri = Uri::builder()
            .scheme(Scheme::HTTP)
            .authority(authority.map_err(|_| Refusal::BadHost)?)
            .path_and_query(self.path.clone());
        *request.uri_mut() = uri.build().map_err(|_| Refusal::BadPath)?;
        *request.version_mut() = Version::HTTP_2;
        for name in [HOST, CONNECTION, UPGRADE, TRANSFER_ENCODING] {
            request.headers_mut().remove(name);
        }
        Ok(())
    }
}

//! The RPCs that list and describe services and groups, and DrainInstance.

use std::collections::{BTreeMap, BTreeSet};

use baton_proto::log::Caller;
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;
use baton_proto::v1::resource::Kind;
use baton_recipes_core::discovery::{self, Record, Status};
use baton_recipes_core::job_queue::manage::page_size;
use baton_recipes_core::name::check_path;
use baton_recipes_core::txn;
use batond_replication::core::{Core, scan};
use bytes::Bytes;
use tokio::task::consume_budget;

use super::resource;
use super::viewer::Viewer;
use crate::common::dedup::with_note;
use crate::common::page::{Filter, Page, visit};
use crate::discovery::directory::Entry;
use crate::rpc::error::RpcError;
use crate::{Coordinator, check_name, read};

/// Size of the values at which a page of instances or members ends early. gRPC clients accept 4 MiB by default.
const PAGE_BYTES: usize = 1 << 20;

/// Returns the instance that is stored at `key` and the name of its service, or `None` if the key holds no instance.
pub(super) async fn instance_at(
    core: &Core,
    key: &Bytes,
) -> Result<Option<(String, pb::Instance)>, RpcError> {
    let parse = |pair: KeyValue| {
        let (record, key) = (
            Record::decode_lenient(&pair.value)?,
            str::from_utf8(key).ok()?,
        );
        // etcd's clients append the address to the name without escaping its slashes.
        let service = key
            .strip_suffix(record.address())
            .and_then(|it| it.strip_suffix('/'));
        let service = service.or_else(|| Some(key.rsplit_once('/')?.0))?;
        let instance = record.into_instance(discovery::prefix(service), key.as_bytes())?;
        Some((service.to_owned(), instance))
    };
    Ok(scan::pair(core, key).await?.and_then(parse))
}

/// Divides directories, each given with one of its keys and its size, into services and groups.
pub(super) async fn classify(
    core: &Core,
    directories: BTreeMap<String, (Bytes, u32)>,
) -> Result<(Vec<pb::ServiceInfo>, Vec<pb::GroupInfo>), RpcError> {
    let (mut names, mut groups) = (BTreeSet::new(), Vec::new());
    for (group, (key, members)) in directories {
        match instance_at(core, &key).await? {
            Some((service, _)) => drop(names.insert(service)),
            None if check_path(&group).is_err() => {}
            None => groups.push(pb::GroupInfo { group, members }),
        }
        consume_budget().await;
    }
    let mut services = Vec::with_capacity(names.len());
    for service in names {
        let prefix = Bytes::from(discovery::prefix(&service));
        let mut info = pb::ServiceInfo {
            service,
            ..pb::ServiceInfo::default()
        };
        visit(core, txn::prefix(&prefix), |pair| {
            match pb::Instance::decode(&prefix, &pair).map(|it| it.status()) {
                Some(Status::Ready) => info.ready += 1,
                Some(Status::Draining) => info.draining += 1,
                Some(Status::Failing) => info.failing += 1,
                None => {}
            }
            true
        })
        .await?;
        if info.ready + info.draining + info.failing > 0 {
            services.push(info);
        }
        consume_budget().await;
    }
    Ok((services, groups))
}

/// Returns one page of a survey's list, without the entries that do not match or that the caller may not see.
pub(super) async fn select<T: Clone + Sync>(
    viewer: &Viewer<'_>,
    request: &pb::ListRequest,
    (kind, all): (Kind, &[T]),
    name: fn(&T) -> &str,
) -> Page<T> {
    let filter = Filter::new(&request.filter);
    let found = all
        .iter()
        .filter(|it| filter.matches(name(it)))
        .cloned()
        .collect();
    let found = viewer
        .visible(found, |it| resource::new(kind, name(it)))
        .await;
    Page::by_name(found, &request.after, request.most, name)
}

/// The ListServices RPC: returns one page of the non-empty services that the caller may read.
pub async fn list_services(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::ListRequest,
) -> Result<pb::ListServicesResponse, RpcError> {
    let viewer = Viewer::linearizable(coordinator, caller).await?;
    let survey = coordinator.survey().await?;
    let all = (Kind::Service, &survey.services[..]);
    let page = select(&viewer, &request, all, |it| &it.service).await;
    Ok(pb::ListServicesResponse {
        services: page.entries,
        next: page.next,
        total: page.total,
    })
}

/// The ListGroups RPC: returns one page of the non-empty groups that the caller may read.
pub async fn list_groups(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::ListRequest,
) -> Result<pb::ListGroupsResponse, RpcError> {
    let viewer = Viewer::linearizable(coordinator, caller).await?;
    let survey = coordinator.survey().await?;
    let all = (Kind::Group, &survey.groups[..]);
    let page = select(&viewer, &request, all, |it| &it.group).await;
    Ok(pb::ListGroupsResponse {
        groups: page.entries,
        next: page.next,
        total: page.total,
    })
}

/// Reads one page of a service or a group, and returns it with the next cursor, which is the end of the last key.
async fn entries<E: Entry>(
    viewer: &Viewer<'_>,
    name: String,
    after: &str,
    limit: u32,
) -> Result<(Vec<(E, KeyValue, Option<pb::SessionInfo>)>, String), RpcError> {
    let prefix = Bytes::from(discovery::prefix(&check_name(name)?));
    let mut range = txn::prefix(&prefix);
    viewer.may_read(&range)?;
    if !after.is_empty() {
        range.key = [&prefix, after.as_bytes(), b"\0"].concat().into();
    }
    range.limit = page_size(limit) as i64 + 1;
    let (mut found, mut bytes, mut next) = (Vec::<(E, KeyValue)>::new(), 0, String::new());
    visit(viewer.core(), range, |pair| {
        let entry = E::decode(&prefix, &pair).filter(|_| str::from_utf8(&pair.key).is_ok());
        let Some(entry) = entry else { return true };
        if let Some((_, last)) = found.last()
            && (found.len() == page_size(limit) || bytes > PAGE_BYTES)
        {
            next = String::from_utf8_lossy(&last.key[prefix.len()..]).into_owned();
            return false;
        }
        bytes += pair.value.len();
        found.push((entry, pair));
        true
    })
    .await?;
    let leases = found.iter().map(|(_, pair)| pair.lease).collect();
    let sessions = viewer.sessions(leases).await?;
    let with_session = |(entry, pair): (E, KeyValue)| {
        let session = sessions.get(&pair.lease).cloned();
        (entry, pair, session)
    };
    Ok((found.into_iter().map(with_session).collect(), next))
}

/// The DescribeService RPC: returns one page of a service's instances, with their sessions.
pub async fn describe_service(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::DescribeServiceRequest,
) -> Result<pb::DescribeServiceResponse, RpcError> {
    let viewer = Viewer::linearizable(coordinator, caller).await?;
    let (found, next) = entries(&viewer, request.service, &request.after, request.most).await?;
    let info = |(instance, pair, session): (_, KeyValue, _)| pb::InstanceInfo {
        instance: Some(instance),
        session,
        drained: Record::decode_lenient(&pair.value).is_some_and(|it| it.is_drained()),
    };
    let instances = found.into_iter().map(info).collect();
    Ok(pb::DescribeServiceResponse { instances, next })
}

/// The DescribeGroup RPC: returns one page of a group's members, with their sessions.
pub async fn describe_group(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::DescribeGroupRequest,
) -> Result<pb::DescribeGroupResponse, RpcError> {
    let viewer = Viewer::linearizable(coordinator, caller).await?;
    let (found, next) = entries(&viewer, request.group, &request.after, request.most).await?;
    let info = |(member, _, session)| pb::MemberInfo {
        member: Some(member),
        session,
    };
    let members = found.into_iter().map(info).collect();
    Ok(pb::DescribeGroupResponse { members, next })
}

/// The DrainInstance RPC: starts or ends an operator's drain. The instance stays registered.
pub async fn drain(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::DrainInstanceRequest,
) -> Result<pb::DrainInstanceResponse, RpcError> {
    let pb::DrainInstanceRequest { service, id, undo } = request;
    let service = check_name(service)?;
    let keys = [
        discovery::instance_key(&service, &id),
        discovery::key(&service, &id),
    ];
    let (prefix, keys) = (discovery::prefix(&service), keys.map(Bytes::from));
    let core = coordinator.core();
    core.stale_state().may_write(Some(caller), &keys[0])?;
    let response = pb::DrainInstanceResponse {};
    loop {
        core.read_barrier().await?;
        let mut stored = read(coordinator, caller, &keys[0]).await?;
        if stored.is_none() {
            stored = read(coordinator, caller, &keys[1]).await?;
        }
        let found = stored.and_then(|pair| {
            pb::Instance::decode(prefix.as_bytes(), &pair).filter(|it| it.id == id)?;
            Some((Record::decode_lenient(&pair.value)?, pair))
        });
        let Some((mut record, pair)) = found else {
            let why = format!("service {service:?} has no instance {id:?}");
            return Err(RpcError::NotFound(why.into()));
        };
        match undo {
            // Only the instance itself knows when it is no longer failing.
            true if record.status() == Status::Failing => return Ok(response),
            true => record.undrain(),
            false => record.drain(),
        }
        let unchanged = txn::if_modified(&pair.key, pair.mod_revision);
        let put = txn::put(&pair.key, record.encode(), pair.lease);
        let (caller, swap) = (
            with_note(caller, &response),
            txn::when(vec![unchanged], vec![put]),
        );
        if coordinator.rpc.write(&caller, swap).await?.succeeded {
            return Ok(response);
        }
    }
}

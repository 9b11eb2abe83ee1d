//! The commands that only write files.

use super::Workspace;

const CHECKSUMS: &str = "find . -type f -exec cksum {} + | sort";

async fn initialized() -> Workspace {
    let workspace = Workspace::new();
    workspace.ok("umask 0; batonctl cluster init a b c").await;
    workspace
}

#[tokio::test]
async fn hosts_get_names_ports_and_listen_addresses() {
    let workspace = Workspace::new();
    workspace
        .ok("batonctl cluster init localhost 127.0.0.1 DB.Example. ::1 'six=[::1]:4000'")
        .await;
    for (name, listen, advertise) in [
        ("n1", "localhost:2379", "localhost:2379"),
        ("n2", "127.0.0.1:2389", "127.0.0.1:2389"),
        ("n3", "0.0.0.0:2379", "db.example:2379"),
        ("n4", "[::1]:2379", "[::1]:2379"),
        ("six", "[::1]:4000", "[::1]:4000"),
    ] {
        let config = workspace.read(&format!("baton-cluster/members/{name}/batond.yaml"));
        let urls = format!("https://{listen}\nadvertise-client-urls: https://{advertise}\n");
        assert!(config.contains(&urls), "{config}");
    }
}

#[tokio::test]
async fn invalid_hosts_are_rejected_before_anything_is_written() {
    let workspace = Workspace::new();
    for (hosts, error) in [
        ("https://a", "without a scheme"),
        ("a,b,c", "one host per argument"),
        ("$'a\\r'", "not a valid host name"),
        ("0.0.0.0", "can connect to"),
        ("a:65534", "from 1 to 65533"),
        ("a:1 a:3", "overlap"),
        ("x=a X=b", "two members are named"),
        ("..=a", "a name must start"),
        ("h{0..9}", "at most 9"),
    ] {
        workspace
            .fails(&format!("batonctl cluster init {hosts}"), error)
            .await;
    }
    assert_eq!(workspace.ok("ls -A").await, "");
}

#[tokio::test]
async fn only_the_ca_certificate_is_readable_by_others() {
    let readable = "find baton-cluster -perm /077 ! -name ca.crt";
    assert_eq!(initialized().await.ok(readable).await, "");
}

#[tokio::test]
async fn repeating_init_or_add_host_changes_no_file() {
    let workspace = initialized().await;
    let add = "batonctl cluster add-host d n5=a";
    workspace.ok(add).await;
    let before = workspace.ok(CHECKSUMS).await;
    workspace
        .fails("batonctl cluster init a b c", "not empty")
        .await;
    workspace.ok(add).await;
    assert_eq!(workspace.ok(CHECKSUMS).await, before);
}

#[tokio::test]
async fn a_regenerated_member_directory_cannot_create_a_cluster() {
    let workspace = initialized().await;
    workspace
        .ok("mv baton-cluster/members/n1 .; batonctl cluster add-host a")
        .await;
    assert!(
        workspace
            .path("baton-cluster/members/n1/member.pem")
            .exists()
    );
    assert_eq!(
        workspace.ok("find . -name create-cluster").await,
        "./n1/data/create-cluster\n"
    );
}

#[tokio::test]
async fn the_key_of_another_ca_renews_nothing() {
    let workspace = initialized().await;
    workspace
        .ok("batonctl cluster init --dir other a; cp other/ca.key baton-cluster")
        .await;
    workspace.fails("batonctl cert renew", "not a pair").await;
}

#[tokio::test]
#[ignore = "needs openssl"]
async fn generated_keys_are_on_the_fast_curve() {
    let script = "batonctl cluster init ::1; cd baton-cluster
        openssl x509 -text -in ca.crt | grep prime256v1 &&
            openssl x509 -text -in members/n1/member.pem | grep prime256v1";
    Workspace::new().ok(script).await;
}

#[tokio::test]
#[ignore = "needs openssl"]
async fn a_renewed_certificate_passes_strict_verification() {
    let script = "batonctl cluster init --san lb.example ::1; batonctl cert renew; cd baton-cluster
        openssl verify -x509_strict -purpose sslserver -verify_ip ::1 -verify_hostname lb.example \
            -CAfile ca.crt members/n1/member.pem";
    Workspace::new().ok(script).await;
}

#[tokio::test]
#[ignore = "needs openssl"]
async fn a_certificate_names_an_ipv4_mapped_host_by_its_ipv4_address() {
    let script = "batonctl cluster init ::ffff:10.0.0.1; cd baton-cluster
        openssl verify -verify_ip 10.0.0.1 -CAfile ca.crt members/n1/member.pem";
    Workspace::new().ok(script).await;
}

#[tokio::test]
async fn an_added_host_extends_join_of_the_existing_members() {
    let workspace = initialized().await;
    let file = "baton-cluster/members/n2/batond.yaml";
    let expected = workspace
        .read(file)
        .replace("https://c:2380", "https://c:2380,https://d:2380");
    workspace.ok("batonctl cluster add-host d").await;
    assert_eq!(workspace.read(file), expected);
}

#[tokio::test]
async fn a_renewal_adds_its_ca_to_the_members_that_lack_it() {
    let script = "batonctl cluster init --dir new a; cat new/ca.crt >> baton-cluster/ca.crt; cp new/ca.key baton-cluster
        batonctl cert renew n1; cmp baton-cluster/{.,members/n2}/ca.crt";
    initialized().await.ok(script).await;
}

#[tokio::test]
async fn the_steps_of_a_ca_rotation_can_be_repeated_but_not_skipped() {
    let workspace = initialized().await;
    let step = |name| format!("batonctl cert rotate-ca {name}\n");
    let bundle = || workspace.read("baton-cluster/members/n3/ca.crt");
    let pem = "baton-cluster/members/n3/member.pem";
    let (old_ca, old_pem) = (bundle(), workspace.read(pem));
    workspace.fails(&step("issue"), "rotate-ca trust").await;
    workspace.ok(&step("trust").repeat(2)).await;
    let both = bundle();
    workspace.fails(&step("finish"), "rotate-ca issue").await;
    workspace.ok(&step("issue")).await;
    // As if the step had been interrupted.
    workspace.write(pem, &old_pem);
    workspace.fails(&step("finish"), "rotate-ca issue").await;
    workspace.ok(&step("issue")).await;
    workspace.ok(&step("finish").repeat(2)).await;
    assert_eq!(old_ca + &bundle(), both);
}

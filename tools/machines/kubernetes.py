"""The manual's steps under Kubernetes. The API server and its controllers run on node4; node.py runs the pods."""

import json
import secrets
import shutil

from tools.machines import workload
from tools.machines.control import ADMIN, ALL, HERE, SHARE, eventually, expect, on, shell, start_service, write
from tools.machines.manual import ROOT, block, line

DEPLOY = "operations/deploy"
CREDENTIALS = "/share/kubernetes"
SERVERS = {
    "etcd": "--unsafe-no-fsync",
    "kube-apiserver": "--etcd-servers http://127.0.0.1:2379 --bind-address 10.77.0.14 --advertise-address 10.77.0.14"
    f" --cert-dir {CREDENTIALS} --token-auth-file tokens --authorization-mode RBAC --service-account-issuer test"
    " --service-account-key-file accounts.key --service-account-signing-key-file accounts.key"
    " --service-cluster-ip-range 10.96.0.0/24",
    "kube-controller-manager": "--kubeconfig .kube/config --leader-elect=false --secure-port 0"
    " --controllers statefulset,disruption,job,cronjob,serviceaccount,pvc-protection",
}
# `kubectl exec -i POD -c CONTAINER -- COMMAND` needs a kubelet. This waits for the container's unit, and enters it.
KUBECTL = r"""#!/bin/bash
[ "$1" = exec ] || exec /share/bin/kubectl "$@"
node=node${3##*-} unit=pod-$3-$5
shift 6
exec ssh $node "until systemctl -q is-active $unit; do sleep 1; done
  nsenter --target \$(systemctl show --value -p MainPID $unit) --mount --wd --setuid 10001 --setgid 10001 ${*@Q}"
"""
POD_IDS = "kubectl get pods -l app.kubernetes.io/name=quorate -o jsonpath='{.items[*].metadata.uid}'"


def install() -> None:
    _start_control_plane()
    _start_nodes()
    write(ADMIN, "bank.py", workload.BANK)
    write(ADMIN, "/share/images/quorate/bank.py", workload.BANK)
    on(ADMIN, line(DEPLOY, "--host quorate-0") + " --service bank")
    on(ADMIN, line(DEPLOY, "quorate.yaml"))
    shell(ADMIN, block(DEPLOY, "kubectl exec"))
    on(ADMIN, "cp -a shop/client .")
    _wait_until_ready(4)
    workload.start()


def change_the_image_while_a_replica_is_down() -> None:
    on(ADMIN, line(DEPLOY, "create role"))
    on(ADMIN, "kubectl create rolebinding operator --role quorate-rolling --user operator")
    pods = on(ADMIN, POD_IDS)
    on(0, "touch /run/node-failed")
    _wait_until_ready(3)
    write(ADMIN, "/share/images/quorate-new/bank.py", workload.NEW_BANK)
    on(ADMIN, "kubectl set image statefulset/quorate '*=quorate-new'")
    eventually(ADMIN, "kubectl wait statefulset/quorate --for jsonpath={.status.observedGeneration}=2")
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "quorate-3"}}
    write(ADMIN, "eviction", json.dumps(eviction))
    evict = "kubectl create --raw /api/v1/namespaces/default/pods/quorate-3/eviction -f eviction"
    on(ADMIN, f"(! {evict}) 2>&1 | grep TooManyRequests")
    on(ADMIN, _rolling().replace(" -- ", " --wait 5 -- "), code=1)
    workload.check()
    expect(ADMIN, POD_IDS, pods)
    on(0, "rm /run/node-failed")


def restart_all_in_turn() -> None:
    on(ADMIN, _rolling())
    eventually(ADMIN, "kubectl wait statefulset/quorate --for jsonpath={.status.updatedReplicas}=4")


def upgrade_a_class() -> None:
    write(ADMIN, "bank.py", workload.NEW_BANK)
    on(ADMIN, line("guide/migrations", "quorate upgrade").replace("bank-data", "client"))
    workload.call_new_method()


def recover_a_lost_volume() -> None:
    on(ADMIN, line(DEPLOY, "kubectl delete pvc/").replace("quorate-2", "quorate-1"))
    shell(ADMIN, _copy_into(1).replace("mv /data", "quorate recover /data/new --clean; mv /data"))
    _wait_until_ready(4)


def replace_a_member() -> None:
    *prepare, replace = block(DEPLOY, "member replace client").splitlines()
    on(ADMIN, "\n".join(prepare))
    shell(ADMIN, _copy_into(2).replace("shop/replica-$n", "replica-4"))
    on(ADMIN, replace.replace("member replace", "member replace --yes"))
    _wait_until_ready(4)


def restore_the_scheduled_backup() -> None:
    """The writer pauses, because a restore drops what was written after its backup."""
    on(ADMIN, "sed -i 's/image: quorate$/&-new/' deploy/kubernetes/backup.yaml && systemctl stop writer")
    on(ADMIN, block(DEPLOY, "backup.yaml"))
    eventually(ADMIN, "kubectl wait job/first-backup --for condition=Complete")
    on(ADMIN, "cp /var/lib/volumes/*/*.backup shop.backup")
    on(ADMIN, line("operations/backup", "quorate restore").replace(" restore ", " restore --yes "))
    on(ADMIN, block(DEPLOY, "--replicas 0"))
    on(ADMIN, line("operations/backup", "cp new-shop"))
    on(ADMIN, "mv shop old-shop && mv new-shop shop && cp shop/client/cluster.toml client/")
    shell(ADMIN, block(DEPLOY, "kubectl exec"))
    _wait_until_ready(4)
    on(ADMIN, "systemctl start writer")
    workload.call_new_method()


def _start_control_plane() -> None:
    (SHARE / "bin").mkdir()
    for program in (*SERVERS, "kubectl"):
        shutil.copy(ROOT / "build/kubernetes/bin" / program, SHARE / "bin")
    write(ADMIN, "/usr/local/bin/kubectl", KUBECTL, "755")
    admin, operator = secrets.token_hex(), secrets.token_hex()
    write(ADMIN, "tokens", f"{admin},admin,1,system:masters\n{operator},operator,2\n")
    write(ADMIN, f"{CREDENTIALS}/admin.token", admin, "600")
    write(ADMIN, ".kube/config", _kubeconfig(admin), "600")
    write(ADMIN, ".kube/operator", _kubeconfig(operator), "600")
    on(ADMIN, "ssh-keygen -q -t rsa -m PEM -N '' -f accounts.key")
    for program, options in SERVERS.items():
        start_service(ADMIN, program, f"/share/bin/{program} {options}")
        if program == "kube-apiserver":
            eventually(ADMIN, "kubectl label namespace default pod-security.kubernetes.io/enforce=restricted")
    eventually(ADMIN, "kubectl get serviceaccount default && kubectl version")


def _kubeconfig(token: str) -> str:
    server = {"server": "https://10.77.0.14:6443", "certificate-authority": f"{CREDENTIALS}/apiserver.crt"}
    parts = {"cluster": server, "user": {"token": token}, "context": {"cluster": "test", "user": "test"}}
    lists = {f"{kind}s": [{"name": "test", kind: part}] for kind, part in parts.items()}
    return json.dumps({"apiVersion": "v1", "kind": "Config", "current-context": "test", **lists})


def _start_nodes() -> None:
    on(ADMIN, line(DEPLOY, "python3 -m venv") + " && mv /opt/quorate /share")
    shutil.copy(HERE / "node.py", SHARE)
    for n in ALL:
        on(n, "ln -s /share/quorate /opt && " + line(DEPLOY, "/usr/local/bin"))
        on(n, "useradd --uid 10001 quorate && mkdir /data")
        on(n, "for n in 0 1 2 3 4; do echo 10.77.0.1$n quorate-$n.quorate; done >>/etc/hosts")
        start_service(n, "node", "python3 /share/node.py")


def _wait_until_ready(count: int) -> None:
    eventually(ADMIN, f"kubectl wait pdb/quorate --for jsonpath={{.status.currentHealthy}}={count}")


def _rolling() -> str:
    return "KUBECONFIG=.kube/operator " + line(DEPLOY, "quorate rolling client")


def _copy_into(pod: int) -> str:
    return block(DEPLOY, "kubectl exec").replace("0 1 2 3", str(pod))


STEPS = (
    install,
    change_the_image_while_a_replica_is_down,
    restart_all_in_turn,
    upgrade_a_class,
    recover_a_lost_volume,
    replace_a_member,
    restore_the_scheduled_backup,
)

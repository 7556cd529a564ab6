"""The manual's steps under systemd. node0 to node3 run replicas, and node4 the clients and later a new member."""

import time

from tools.machines import workload
from tools.machines.control import ADMIN, ALL, REPLICAS, Failure, eventually, expect, machines, on, write
from tools.machines.manual import block, line

DEPLOY, SECURITY = "operations/deploy", "operations/security"
UNITS = "/etc/systemd/system"
REPLICA, BACKUP_CLIENT = "/var/lib/quorate/replica", "/var/lib/quorate-backup/client"
AFTER_REPLACEMENT = (0, 1, 4, 3)
_START_TIMEOUT = 90
"""systemd's default, in seconds."""

DEPENDENT = """[Unit]
Requires=quorate-gateway.service quorate-mount@photos.service
After=quorate-gateway.service quorate-mount@photos.service
[Service]
Type=oneshot
RemainAfterExit=yes
WorkingDirectory=/var/lib/quorate-gateway/client
ExecStart=sh -c 'REDISCLI_AUTH=$$(cat redis.password) redis-cli incr boots >>/mnt/photos/boots'
[Install]
WantedBy=multi-user.target
"""


def install() -> None:
    on(ADMIN, line(DEPLOY, "python3 -m venv") + " && cp -a /opt/quorate /share")
    for n in REPLICAS:
        on(n, "cp -a /share/quorate /opt")  # the same result as pip's, but much faster
    for n in ALL:
        on(n, line(DEPLOY, "/usr/local/bin"))
        write(n, "bank.py", workload.BANK)
    on(ADMIN, "quorate init shop --service bank --host node0 --host node1 --host node2 --host node3")
    for n in REPLICAS:
        on(ADMIN, f"scp -rp shop/replica-{n} node{n}:")
        _install_replica(n)
    workload.start()
    eventually(ADMIN, "quorate status shop --json | grep -o '\"compiled\"' | wc -l | grep -x 4")
    on(ADMIN, block(DEPLOY, "quorate-backup.timer"))


def add_a_gateway_and_a_mount() -> None:
    """Each needs a cluster of its own service. Those have one replica, which the template unit runs."""
    for n, service in ((1, "redis"), (2, "files")):
        on(ADMIN, f"quorate init {service} --service {service} --replicas 1 --host 10.77.0.10 --port-base 720{n}")
        on(ADMIN, f"scp -rp {service}/replica-0 node0:/var/lib/quorate/replica-{n}")
        on(0, f"chown -R quorate: /var/lib/quorate && cp deploy/systemd/quorate-replica@.service {UNITS}")
        on(0, f"systemctl enable --now quorate-replica@{n}")
    on(ADMIN, block(DEPLOY, "quorate-gateway.service").replace("shop/", "redis/"))
    on(ADMIN, "quorate volume add files photos --size 100M")
    on(ADMIN, "mkdir -p /etc/quorate && cp -a files/client /etc/quorate/")
    on(ADMIN, block("guide/mount", "quorate-mount@.service"))
    on(ADMIN, "systemctl stop quorate-mount@photos && touch /mnt/photos/stray")
    write(ADMIN, f"{UNITS}/dependent.service", DEPENDENT)
    on(ADMIN, "systemctl enable --now dependent")
    expect(ADMIN, "ls /mnt/photos", "boots")


def reboot_with_a_late_cluster() -> None:
    machines("off", ADMIN, *REPLICAS)
    machines("boot", ADMIN)
    time.sleep(_START_TIMEOUT + 5)
    on(ADMIN, "test ! -e /run/nologin")
    machines("boot", *REPLICAS)
    eventually(ADMIN, "systemctl is-active dependent")
    expect(ADMIN, "xargs </mnt/photos/boots", "1 2")


def kill_all_machines() -> None:
    machines("kill", *ALL)
    machines("boot", *ALL)
    eventually(ADMIN, "systemctl is-active dependent")
    expect(ADMIN, "xargs </mnt/photos/boots", "1 2 3")


def turn_on_tls() -> None:
    on(ADMIN, block(SECURITY, "shop/*/cluster.toml"))
    on(ADMIN, "systemctl stop writer")
    for n in REPLICAS:
        on(n, "systemctl stop quorate-replica")
    copy = block(DEPLOY, "{tls,authority}.pem")
    for n in REPLICAS:
        on(ADMIN, f"scp -p shop/replica-{n}/*.pem node{n}:")
        on(n, copy)
        on(n, "systemctl start quorate-replica")
    for source, folder, owner in (("application", "app", "root"), ("client", BACKUP_CLIENT, "quorate-backup")):
        on(ADMIN, f"cp -p shop/{source}/*.pem .")
        on(ADMIN, copy.replace(REPLICA, folder).replace("-o quorate", f"-o {owner}"))
    on(ADMIN, "systemctl start writer")
    eventually(ADMIN, "quorate settings shop | grep -E 'transport +.?tls'")


def upgrade_a_class() -> None:
    for n in ALL:
        write(n, "bank.py", workload.NEW_BANK + workload.ENDLESS)
    for n in REPLICAS:
        on(n, block(DEPLOY, "quorate stage"))
    on(ADMIN, line("guide/migrations", "quorate upgrade").replace("bank-data", "shop"))
    workload.call_new_method()


def drop_endless_calls() -> None:
    """The replicas replace their own processes, so systemd restarts none of them."""
    show = "systemctl show --property MainPID,NRestarts,ActiveState quorate-replica"
    before = [on(n, show) for n in REPLICAS]
    on(ADMIN, "quorate settings shop call_cpu_ms=2000")
    for method in ("in_python", "in_c"):
        said = on(ADMIN, f"quorate objects call shop Endless one {method} --timeout 200 2>&1", code=1)
        if "dropped this call" not in said:
            raise Failure(f"Endless.{method} was not dropped: {said}")
    on(ADMIN, "quorate client resume shop && quorate settings shop call_cpu_ms=60000")
    for n, shown in zip(REPLICAS, before, strict=True):
        expect(n, show, shown)


def recover_a_replica() -> None:
    on(1, block(DEPLOY, "quorate recover"))
    expect(1, f"find {REPLICA} ! -user quorate", "")


def replace_a_member_with_an_encrypted_key() -> None:
    _give_passphrase(4)
    prepare = line("operations/members", "member prepare").replace("10.0.0.5", "node4")
    on(4, f"scp -rp node0:{REPLICA}/{{cluster.toml,authority.pem,versions}} .")
    on(4, f"{prepare} --authority shop/authority --encrypt-keys --passphrase-file /etc/quorate/passphrase")
    on(4, "mv versions replica-4/")
    _install_replica(4)
    on(ADMIN, line("operations/members", "member replace shop").replace("member replace", "member replace --yes"))
    eventually(2, f"test ! -e {REPLICA}/private.key")
    machines("off", 2)
    machines("boot", 2)
    eventually(2, "systemctl is-active quorate-replica")
    expect(2, "systemctl show --value --property NRestarts quorate-replica", "0")
    on(2, "systemctl disable --now quorate-replica")


def restart_all_in_turn() -> None:
    """One replica gets an address for its metrics that its machine does not have yet."""
    write(3, f"{UNITS}/quorate-replica.service.d/metrics.conf", "[Service]\nEnvironment=METRICS=10.77.0.99:9710\n")
    on(3, "systemctl daemon-reload")
    on(ADMIN, line("operations/cluster", "quorate rolling"))
    on(3, "ip address add 10.77.0.99/24 dev eth0")
    eventually(ADMIN, "python3 -c \"import urllib.request as r; r.urlopen('http://10.77.0.99:9710/readyz')\"")


def restore_the_scheduled_backup() -> None:
    """The writer pauses, because a restore drops what was written after its backup."""
    backups = "/var/lib/quorate-backup/backups/*.backup"
    on(ADMIN, "systemctl start quorate-backup && systemctl stop writer quorate-backup.timer")
    count = on(ADMIN, f"ls {backups} | wc -l")
    on(ADMIN, "touch -d '2 days ago' /var/lib/systemd/timers/stamp-quorate-backup.timer")  # a missed run is due at once
    on(ADMIN, "systemctl start quorate-backup.timer")
    eventually(ADMIN, f"test $(ls {backups} | wc -l) -gt {count}")
    on(ADMIN, f"cp $(ls {backups} | tail -n 1) shop.backup")
    on(ADMIN, line("operations/backup", "quorate verify"))
    for n in AFTER_REPLACEMENT:
        on(n, "systemctl stop quorate-replica && rm -r replica-?")
    on(ADMIN, line("operations/backup", "quorate restore").replace(" restore ", " restore --yes "))
    for replica, n in enumerate(AFTER_REPLACEMENT):
        on(ADMIN, f"scp -rp new-shop/replica-{replica} node{n}:")
        on(n, block(DEPLOY, "replica.old").replace("replica-2", f"replica-{replica}"))
    for folder in ("app/", BACKUP_CLIENT):
        on(ADMIN, line("operations/backup", "cp new-shop").replace("app/", folder))
    on(ADMIN, "mv shop old-shop && mv new-shop shop && systemctl start writer quorate-backup")
    workload.call_new_method()


def _install_replica(n: int) -> None:
    on(n, block(DEPLOY, "quorate-replica.service").replace("replica-2", f"replica-{n}"))


def _give_passphrase(n: int) -> None:
    on(n, "head -c 24 /dev/urandom | base64 | install -D -m 600 /dev/stdin /etc/quorate/passphrase")
    write(n, f"{UNITS}/quorate-replica.service.d/override.conf", block(SECURITY, "LoadCredential"))


STEPS = (
    install,
    add_a_gateway_and_a_mount,
    reboot_with_a_late_cluster,
    kill_all_machines,
    turn_on_tls,
    upgrade_a_class,
    drop_endless_calls,
    recover_a_replica,
    replace_a_member_with_an_encrypted_key,
    restart_all_in_turn,
    restore_the_scheduled_backup,
)

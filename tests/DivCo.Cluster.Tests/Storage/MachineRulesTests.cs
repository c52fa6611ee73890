using System.Net;
using DivCo.Cluster.Storage;

namespace DivCo.Cluster.Tests.Storage;

public sealed class MachineRulesTests
{
    private static readonly Machine _here = new("gpu2", "boot 2", "net 1");
    private static readonly DateTime _start = new(2026, 11, 23, 0, 0, 0, DateTimeKind.Utc);

    [Fact]
    public void A_running_server_on_another_machine_is_named()
    {
        var member = Member(_here with { Host = "gpu1", Boot = "boot 1" });
        var (verdict, reason) = Decide([member], [member], seconds: 5);
        Assert.Equal(JoinDecision.Wait, verdict);
        Assert.Contains("gpu1", reason, StringComparison.Ordinal);

        (verdict, reason) = Decide([member], [Member(member.Machine, aliveSeconds: 10)], seconds: 5);
        Assert.Equal(JoinDecision.Refuse, verdict);
        Assert.Mentions(reason, "north", "gpu1");
    }

    [Fact]
    public void A_server_elsewhere_that_stays_silent_has_ended()
    {
        var member = Member(_here with { Host = "gpu1", Boot = "boot 1" });
        Assert.Equal(JoinDecision.Join, Decide([member], [member], seconds: 30).Verdict);
    }

    [Fact]
    public void Another_container_of_this_machine_is_refused_while_it_lives_and_cannot_be_reached()
    {
        var member = Member(_here with { Host = "container", Network = "net 2" });
        Assert.Equal(JoinDecision.Refuse, Decide([member], [member], isLocked: true).Verdict);
        Assert.Equal(JoinDecision.Join, Decide([member], [member], isLocked: false).Verdict);
        var reachable = Member(member.Machine, address: "10.0.0.1");
        Assert.Equal(JoinDecision.Join, Decide([reachable], [reachable], isLocked: true, own: "10.0.0.2").Verdict);
    }

    [Fact]
    public void Servers_of_one_machine_join()
    {
        MembershipRow[] members = [Member(_here), Member(null)];
        Assert.Equal(JoinDecision.Join, Decide(members, members, isLocked: true).Verdict);
    }

    [Fact]
    public void Of_two_machines_that_start_at_once_the_second_is_refused()
    {
        var first = Member(_here with { Host = "gpu1", Boot = "boot 1" });
        Assert.Throws<ClusterRefusalException>(() => MachineRules.MayJoin(_here, [first]));
        first.Entry.Status = SiloStatus.Dead;
        Assert.True(MachineRules.MayJoin(_here, [first, Member(_here)]));
    }

    private static (JoinDecision Verdict, string Reason) Decide(
        MembershipRow[] before,
        MembershipRow[] now,
        int seconds = 0,
        bool isLocked = false,
        string own = "127.0.0.1"
    ) => MachineRules.Decide(_here, Silo(own), before, now, _ => isLocked, TimeSpan.FromSeconds(seconds));

    private static MembershipRow Member(Machine? machine, string address = "127.0.0.1", int aliveSeconds = 0) =>
        new(
            new MembershipEntry
            {
                SiloAddress = Silo(address),
                SiloName = "north",
                Status = SiloStatus.Active,
                HostName = machine?.Host ?? "gpu2",
                IAmAliveTime = _start.AddSeconds(aliveSeconds),
            },
            machine
        );

    private static SiloAddress Silo(string address) =>
        SiloAddress.New(new IPEndPoint(IPAddress.Parse(address), 7403), 1);
}

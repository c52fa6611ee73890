using System.Net;
using DivCo.Cluster.Storage;
using Microsoft.Extensions.Time.Testing;

namespace DivCo.Cluster.Tests.Storage;

public sealed class MemberLocksTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();
    private readonly FakeTimeProvider _time = new();
    private readonly MemberLocks _locks;

    public MemberLocksTests() => _locks = new MemberLocks(new FolderStore(_folder.Path), _time);

    public void Dispose() => _folder.Dispose();

    [Fact]
    public void A_name_belongs_to_one_living_silo_whatever_its_port()
    {
        using (_locks.Acquire("a", Silo(1)))
        {
            using var other = _locks.Acquire("b", Silo(1));
            var refusal = Assert.Throws<FolderStoreException>(() => _locks.Acquire("a", Silo(2)));
            Assert.Mentions(refusal.Message, "'a'", $"process {Environment.ProcessId}", "--name");
            Assert.True(_locks.MayBeAlive("a", Silo(1)));
            Assert.False(Lives("a", Silo(2)));
        }

        using var next = _locks.Acquire("a", Silo(2));
        Assert.False(Lives("a", Silo(1)));
        Assert.True(_locks.MayBeAlive("a", Silo(2)));
    }

    [Fact]
    public void A_removed_file_does_not_prove_a_silo_dead_and_a_living_one_restores_it()
    {
        var held = _locks.Acquire("a", Silo(1));
        Directory.Delete(Path.Combine(_folder.Path, "members"), recursive: true);
        Assert.True(_locks.MayBeAlive("a", Silo(1)));
        Assert.True(_locks.AreMissing);
        Assert.True(_locks.Restore(held));
        Assert.True(Lives("a", Silo(1)));
        Assert.Throws<FolderStoreException>(() => _locks.Acquire("a", Silo(2)));
        Assert.False(_locks.Restore(held));

        // The silo has released its lock. Nobody restores the lock file, so the silo counts as dead.
        held.Dispose();
        Assert.False(Lives("a", Silo(1)));
        Assert.False(_locks.AreMissing);
    }

    /// <summary>Returns whether the silo still counts as alive a minute after the first check.</summary>
    private bool Lives(string name, SiloAddress silo)
    {
        _locks.MayBeAlive(name, silo);
        _time.Advance(TimeSpan.FromMinutes(1));
        return _locks.MayBeAlive(name, silo);
    }

    private static SiloAddress Silo(int generation) =>
        SiloAddress.New(new IPEndPoint(IPAddress.Loopback, 7403 + generation), generation);
}

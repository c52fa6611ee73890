using System.Diagnostics;
using System.Net;
using System.Runtime.InteropServices;
using DivCo.Children;
using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Collectives.Shards;
using DivCo.Engine.Training;

namespace DivCo.Loops;

/// <summary>
/// The route on which the children of one quorum add up their sums themselves, with <c>divco/_child/training/exchange/direct_route.py</c>. After each task, the ranks share
/// its outcome over gRPC. So all of them leave the route together, and a lost server never counts as a fault of the route.
/// </summary>
/// <remarks>The caller must have borrowed the child. Each rank must have one shard, and all must make the same calls.</remarks>
internal sealed class DirectRoute(
    PythonState state,
    Communicator communicator,
    RankMessages messages,
    RouteSettings settings
)
{
    /// <summary>Number of elements in the proof. Libraries send small messages in another way, and a prime gives the ranks unequal parts.</summary>
    private const int ProofLength = 1_000_003;

    private const double PollSeconds = 0.1;

    private const string NcclHangAdvice =
        "if that repeats, try NCCL_P2P_DISABLE=1, because an IOMMU can block copies between GPUs. "
        + "Between machines, check the firewall and NCCL_SOCKET_IFNAME. NCCL_DEBUG=INFO logs where NCCL waits";

    private PythonChild Child => state.Python.Child;

    /// <summary>Forms a group and proves it, if the ranks choose this route. Returns true if the children then use it.</summary>
    public bool TryOpen()
    {
        Child.Call(new TrainingRole.CloseRoute());
        var machine = settings.WantsDirect ? IdentifyMachine() : "";
        var offer = new RouteOffer(settings.WantsDirect, settings.Reach, machine);
        var choice = RouteChoice.Choose(messages.Gather(offer));
        if (choice.Warning is { } warning && communicator.Rank == 0)
        {
            settings.Warning(warning);
        }

        var isOpen = choice.IsDirect && TryConnect(choice.IsLocal) && TryProve();
        if (isOpen)
        {
            settings.Proved();
        }

        return isOpen;
    }

    /// <summary>Names the running kernel and the network namespace, because containers on one machine don't share their loopback address.</summary>
    private static string IdentifyMachine() =>
        File.ReadAllText("/proc/sys/kernel/random/boot_id") + new FileInfo("/proc/self/ns/net").LinkTarget;

    /// <summary>Fills a vector with numbers whose sum depends on the order of the additions. Their sizes reach from subnormal to 2.</summary>
    private static void FillPattern(Span<float> vector, int rank)
    {
        const int SignAndFraction = unchecked((int)0x807F_FFFF);
        for (var i = 0; i < vector.Length; i++)
        {
            var exponent = (i % 128) << 23;
            vector[i] = BitConverter.Int32BitsToSingle((HashCode.Combine(rank, i) & SignAndFraction) | exponent);
        }
    }

    private bool TryConnect(bool isLocal)
    {
        var pairs = new ReductionTree<SumOrder>((left, right) => new SumOrder.Pair(left, right));
        foreach (var rank in Enumerable.Range(0, communicator.Size))
        {
            pairs.Put(new TreeNode(rank, 1), new SumOrder.Leaf(rank));
        }

        var membership = new RouteMembership(
            communicator.Rank,
            Hosts: [.. communicator.Quorum.Addresses.Select(one => isLocal ? $"{IPAddress.Loopback}" : one.IdnHost)],
            MayLeaveMachine: settings.Reach == RouteReach.Network,
            pairs.Root(communicator.Size),
            settings.Deadline.TotalSeconds
        );
        return Share("its start", Run(messages.Next(), new TrainingRole.OpenRoute(membership))) is { } first
            && Share("its start", Run(messages.Next(), new RouteRole.ConnectRoute(first.Invitation ?? ""))) is not null;
    }

    /// <summary>Adds up a pattern on both routes, and compares the bits.</summary>
    private bool TryProve()
    {
        using var file = new SharedFile(ProofLength * sizeof(float));
        using var mapped = file.Map(0, ProofLength);
        FillPattern(mapped.Memory.Span, communicator.Rank);
        var expected = new float[ProofLength];
        List<(TreeNode Node, Memory<float> Sum)> own = [(new TreeNode(communicator.Rank, 1), mapped.Memory)];
        communicator.AllReduce<float>(messages.Next(), own, communicator.Size, expected);

        var task = Run(messages.Next(), new RouteRole.ProveRoute(file.Handle));
        var found = MemoryMarshal.AsBytes(mapped.Memory.Span);
        if (task.Fault is null && !found.SequenceEqual(MemoryMarshal.AsBytes(expected.AsSpan())))
        {
            task = task with { Fault = "its sum has other bits than that of gRPC" };
        }

        return Share("its proof", task) is not null;
    }

    /// <summary>Starts a task in the child, and waits for its end or the deadline. Closes the child's route unless the task succeeds.</summary>
    private Outcome Run(Operation operation, ChildRequest request)
    {
        var start = Stopwatch.GetTimestamp();
        var task = new RouteTask(IsDone: false, Fault: null, Invitation: null);
        var polls = 0; // unlike the clock, they don't count while the job is suspended
        try
        {
            communicator.Supervise(operation, () => Guard(() => Child.Call(request)), HasEnded);
        }
        catch (Exception e) when (e is PeerLostException or OperationCanceledException)
        {
            Close();
            throw;
        }

        var seconds = Stopwatch.GetElapsedTime(start).TotalSeconds;
        var fault = task.Fault ?? (task.IsDone ? null : DescribeHang());
        if (fault is null)
        {
            return new(Fault: null, task.Invitation, seconds);
        }

        Close();
        return new(ChildFinding.CleanWarning(fault), task.Invitation, seconds);

        bool HasEnded()
        {
            Guard(() => task = Child.Call(new RouteRole.PollRoute(PollSeconds)));
            polls++;
            return task.IsDone || polls * PollSeconds > settings.Deadline.TotalSeconds;
        }
    }

    private string DescribeHang()
    {
        var hang = $"it didn't end within {settings.Deadline.TotalSeconds:0} s";
        return state.Memory.IsOnGpu ? $"{hang}; {NcclHangAdvice}" : hang;
    }

    /// <summary>Shares the outcome of a task with all ranks, and returns that of rank 0. Null if any rank had a fault.</summary>
    private Outcome? Share(string activity, Outcome own)
    {
        var all = messages.Gather(own);
        if (Array.TrueForAll(all, task => task.Fault is null))
        {
            return all[0];
        }

        // The earliest fault has probably caused the others.
        var (rank, first) = all.Index().Where(one => one.Item.Fault is not null).MinBy(one => one.Item.Seconds);
        settings.Failed($"{communicator.Quorum.Members[rank]}, in {activity}: {first.Fault}");
        Close();
        return null;
    }

    private void Close() => Guard(() => Child.Call(new TrainingRole.CloseRoute()));

    /// <summary>Sends a message that the child should answer at once. If it dies or hangs instead, the route gets the blame, so that can't repeat.</summary>
    private void Guard(Action call)
    {
        var seconds = 0;
        using var watch = new Timer(_ => Tick(), null, TimeSpan.FromSeconds(1), TimeSpan.FromSeconds(1));
        try
        {
            call();
        }
        catch (ChildException e) when (Volatile.Read(ref seconds) >= settings.Deadline.TotalSeconds)
        {
            var hang = $"the loop's Python process didn't answer for {settings.Deadline.TotalSeconds:0} s";
            settings.Failed($"{communicator.Device}: {hang}");
            throw new ChildException(ChildFault.Crash, hang, e);
        }
        catch (ChildException e)
        {
            settings.Failed($"{communicator.Device}: {ChildFinding.Clean(e.Message.Split('\n')[0])}");
            if (e.IsCodeError)
            {
                // A refusal would end the trial, but no code of the user has run.
                throw new ChildException(ChildFault.Crash, e.Message, e);
            }

            throw;
        }

        // A suspended job misses its ticks, so it keeps its children when it resumes.
        void Tick()
        {
            if (Interlocked.Increment(ref seconds) >= settings.Deadline.TotalSeconds)
            {
                Child.Kill();
            }
        }
    }

    /// <summary>The end of a <see cref="RouteTask"/>, as the ranks share it.</summary>
    /// <param name="Seconds">The time until the server saw the task end.</param>
    private sealed record Outcome(string? Fault, string? Invitation, double Seconds);
}

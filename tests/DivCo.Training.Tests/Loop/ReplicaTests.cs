using System.Buffers.Binary;
using System.Security.Cryptography;
using System.Text;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;
using DivCo.Training.Tests.Gan;

namespace DivCo.Training.Tests.Loop;

/// <summary>Transfers of a replica between workers. The receiver takes the whole state, or refuses it with a reason and stays unchanged.</summary>
public sealed class ReplicaTests
{
    private static readonly TrainingConfig _config = TestTrials.Config(2) with { Steps = 2 };

    private static CancellationToken Cancellation => TestContext.Current.CancellationToken;

    [Fact]
    public void The_initial_state_is_the_same_everywhere_and_a_reset_restores_it()
    {
        using var folder = new TrainingFolder();
        using var one = folder.Replica(_config);
        using var other = folder.Replica(_config);
        using var otherSeed = folder.Replica(_config with { Seed = 77 });
        var beginning = one.Sha256();
        Assert.Equal(beginning, other.Sha256());
        Assert.NotEqual(beginning, otherSeed.Sha256());

        Advance(folder, one, updates: 3);
        Assert.Equal((3L, 1), (one.Updates, one.Step));
        Assert.NotEqual(beginning, one.Sha256());
        one.Reset();
        Assert.Equal((0L, 0, beginning), (one.Updates, one.Step, one.Sha256()));
    }

    [Fact]
    public void Every_value_and_the_number_of_updates_change_the_hash()
    {
        using var folder = new TrainingFolder();
        using var replica = folder.Replica(_config);
        Advance(folder, replica, updates: 1);
        var before = replica.Sha256();
        foreach (var tensors in Groups(replica.EnsureState()))
        {
            var values = tensors.ValuesOf(tensors.Layout.Tensors.Count - 1);
            var value = values[^1];
            values[^1] = BitConverter.Int32BitsToSingle(BitConverter.SingleToInt32Bits(value) ^ 1);
            Assert.NotEqual(before, replica.Sha256());
            values[^1] = value;
        }

        Assert.Equal(before, replica.Sha256());
    }

    [Fact]
    public void The_hash_is_that_of_the_documented_bytes()
    {
        using var folder = new TrainingFolder();
        using var replica = folder.Replica(_config);
        Advance(folder, replica, updates: 2);
        var snapshot = TrainingStateTests.Snapshot(replica.EnsureState());
        var lines = $"weights={Hash(snapshot.Weights)}\noptimizer={Hash(snapshot.Moments)}\nstep=2\n";
        Assert.Equal(Convert.ToHexStringLower(SHA256.HashData(Encoding.ASCII.GetBytes(lines))), replica.Sha256());

        static string Hash(IReadOnlyList<TensorRecord> tensors)
        {
            using var file = new MemoryStream();
            Safetensors.Write(file, tensors);
            return Convert.ToHexStringLower(SHA256.HashData(file.ToArray()));
        }
    }

    [Fact]
    public void A_checkpoint_and_the_run_that_wrote_it_have_one_hash()
    {
        using var folder = new TrainingFolder();
        using var trained = folder.Replica(_config);
        Ranks.Run(1, communicator => TrainingLoop.Run(folder.Rank(trained, communicator), Cancellation));
        using var loaded = folder.Replica(_config);
        Assert.Equal(
            trained.Sha256(),
            loaded.Load(folder.Checkpoints, folder.Written[^1].Path, TrainingFolder.TrialHash)
        );
        Assert.Equal((trained.Updates, trained.Sha256()), (loaded.Updates, loaded.Sha256()));
        Assert.Equal(["loss_adv", "loss_contra", "loss_d", "loss_g"], loaded.ReadHistory().Losses.Keys);
        Assert.Equal(trained.ReadHistory().Losses, loaded.ReadHistory().Losses);
    }

    [Fact]
    public void Within_a_step_a_state_is_sent_with_its_losses_and_replaces_any_other()
    {
        using var folder = new TrainingFolder();
        using var source = folder.Replica(_config);
        using var joiner = folder.Replica(_config);
        Advance(folder, source, updates: 3);
        Advance(folder, joiner, updates: 1);

        var sent = Sent(source);
        Assert.Equal(source.CountStateBytes(), sent.Length);
        joiner.Receive(new MemoryStream(sent), sent.Length, 3, source.Sha256(), Cancellation);
        Assert.Equal((3L, source.Sha256()), (joiner.Updates, joiner.Sha256()));
        Assert.Equal(source.ReadHistory().Losses, joiner.ReadHistory().Losses);
        Assert.Equal(sent, Sent(joiner));
    }

    [Fact]
    public void Every_rank_keeps_the_newest_reports_and_hands_them_on_with_the_state()
    {
        using var folder = new TrainingFolder();
        using var first = folder.Replica(_config);
        using var second = folder.Replica(_config);
        using var joiner = folder.Replica(_config);
        Ranks.Run(2, communicator =>
            TrainingLoop.Run(folder.Rank(communicator.Rank == 0 ? first : second, communicator), Cancellation)
        );
        Assert.Equal(folder.Reports.Select(Losses), second.RecentReports.Select(Losses));

        var sent = Sent(second);
        joiner.Receive(new MemoryStream(sent), sent.Length, second.Updates, second.Sha256(), Cancellation);
        Assert.Equal(second.RecentReports.Select(Losses), joiner.RecentReports.Select(Losses));
        joiner.Reset();
        Assert.Empty(joiner.RecentReports);

        static string Losses(StepReport report) =>
            $"{report.Step}: {string.Join(", ", report.Metrics.Where(metric => metric.Key != "samples_per_s").Select(metric => $"{metric.Key} {metric.Value:R}"))}";
    }

    [Fact]
    [Trait("speed", "slow")]
    public void Torn_cut_longer_and_bit_flipped_states_are_refused_and_leave_no_trace()
    {
        using var folder = new TrainingFolder();
        using var source = folder.Replica(_config);
        using var receiver = folder.Replica(_config);
        Advance(folder, receiver, updates: 1);
        var torn = Sent(source);
        Advance(folder, source, updates: 2);
        var sent = Sent(source);
        var sha256 = source.Sha256();
        var before = Sent(receiver);

        // A torn state: its second half is from an earlier update than its first half.
        torn.AsSpan(torn.Length / 2).CopyTo(sent.AsSpan(sent.Length / 2, torn.Length - (torn.Length / 2)));
        Refused(sent, sent.Length, 2, sha256, "SHA-256");
        sent = Sent(source);
        Refused(sent, sent.Length, 3, sha256, "SHA-256");
        Refused(sent, sent.Length, 2, before.Length.ToString(), "was announced");
        Refused(sent[..^1], sent.Length, 2, sha256, "ended before");
        Refused([.. sent, 0], sent.Length, 2, sha256, "more bytes than");
        Refused(sent, 17, 2, sha256, "state has 17 bytes");
        Refused(sent, long.MaxValue, 2, sha256, "bytes; expected");

        var random = new Random(5);
        var header = 8 + (int)BinaryPrimitives.ReadInt64LittleEndian(sent);
        int[] offsets = [.. Enumerable.Range(0, 16), header - 1, header, sent.Length - 33, sent.Length - 1];
        foreach (var at in offsets.Concat(Enumerable.Range(0, 200).Select(_ => random.Next(sent.Length))))
        {
            var flipped = sent.ToArray();
            flipped[at] ^= (byte)(1 << random.Next(8));
            Refused(flipped, flipped.Length, 2, sha256, "");
        }

        foreach (var length in Enumerable.Range(0, 50).Select(_ => random.Next(sent.Length)))
        {
            Refused(sent[..length], sent.Length, 2, sha256, "ended before");
        }

        receiver.Receive(new MemoryStream(sent), sent.Length, 2, sha256, Cancellation);
        Assert.Equal(sha256, receiver.Sha256());

        void Refused(byte[] bytes, long length, long updates, string hash, string reason)
        {
            var error = Assert.Throws<InvalidDataException>(() =>
                receiver.Receive(new MemoryStream(bytes), length, updates, hash, Cancellation)
            );
            Assert.Contains(reason, error.Message, StringComparison.Ordinal);
            Assert.Equal(before, Sent(receiver));
        }
    }

    [Fact]
    public void A_state_of_other_networks_is_refused_with_the_difference()
    {
        using var folder = new TrainingFolder();
        using var receiver = folder.Replica(_config with { EncoderHead = EncoderHead.None });
        using var wider = folder.Replica(_config with { Model = _config.Model with { Width = 8 } });
        using var source = folder.Replica(_config);
        var sent = Sent(source);
        Assert.Contains("other networks", Refuse(wider), StringComparison.Ordinal);
        Assert.Contains("other networks", Refuse(receiver), StringComparison.Ordinal);

        // The new name has the same length as the old one, so only the header differs.
        var renamed = sent.ToArray();
        renamed.AsSpan(renamed.AsSpan().IndexOf("generator.layer1.weight"u8))[0] = (byte)'G';
        var error = Assert.Throws<InvalidDataException>(() =>
            source.Receive(new MemoryStream(renamed), renamed.Length, 0, source.Sha256(), Cancellation)
        );
        Assert.Mentions(error.Message, "Generator.layer1.weight");

        string Refuse(BuiltInReplica other) =>
            Assert
                .Throws<InvalidDataException>(() =>
                    other.Receive(new MemoryStream(sent), sent.Length, 0, source.Sha256(), Cancellation)
                )
                .Message;
    }

    [Fact]
    public void An_abort_while_receiving_leaves_no_trace()
    {
        using var folder = new TrainingFolder();
        using var source = folder.Replica(_config);
        using var receiver = folder.Replica(_config);
        Advance(folder, source, updates: 1);
        var before = receiver.Sha256();
        using var abort = new CancellationTokenSource();
        using var stream = new AbortingStream(Sent(source), abort);
        Assert.Throws<OperationCanceledException>(() =>
            receiver.Receive(stream, source.CountStateBytes(), 1, source.Sha256(), abort.Token)
        );
        Assert.Equal((0L, before), (receiver.Updates, receiver.Sha256()));
    }

    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    public void A_damaged_checkpoint_or_transfer_leaves_no_trace_with_or_without_a_state_of_its_own(int updates)
    {
        var config = _config with { Optimizer = _config.Optimizer with { EmaDecay = 0.9 } };
        using var folder = new TrainingFolder();
        using var source = folder.Replica(config);
        using var receiver = folder.Replica(config);
        using var untouched = folder.Replica(config);
        if (updates > 0)
        {
            Advance(folder, receiver, updates);
            Advance(folder, untouched, updates);
        }

        Ranks.Run(1, communicator => TrainingLoop.Run(folder.Rank(source, communicator), Cancellation));

        // The damage is in the last value, so all other values were read before it's found.
        var checkpoint = folder.Written[^1].Path;
        var sent = Sent(source);
        var moments = File.ReadAllBytes(Path.Combine(checkpoint, "optimizer.safetensors"));
        moments[^1] ^= 1;
        File.WriteAllBytes(Path.Combine(checkpoint, "optimizer.safetensors"), moments);
        sent[source.EnsureState().Canonical.Bytes - 1] ^= 1;

        var error = Assert.Throws<CheckpointException>(() =>
            receiver.Load(folder.Checkpoints, checkpoint, TrainingFolder.TrialHash)
        );
        Assert.Throws<InvalidDataException>(() =>
            receiver.Receive(new MemoryStream(sent), sent.Length, source.Updates, source.Sha256(), Cancellation)
        );

        Assert.Equal(CheckpointFault.Damaged, error.Fault);
        Assert.Equal(Sent(untouched), Sent(receiver));
    }

    private static IEnumerable<FlatTensors> Groups(TrainingState state) =>
        state.Task.State.Concat(state.Moments.Select(moment => moment.Tensors));

    private static byte[] Sent(BuiltInReplica replica)
    {
        using var stream = new MemoryStream();
        replica.Write(stream);
        return stream.ToArray();
    }

    /// <summary>Trains on one rank for this many updates, then aborts.</summary>
    private static void Advance(TrainingFolder folder, BuiltInReplica replica, long updates) =>
        Ranks.Run(1, communicator =>
        {
            using var abort = new CancellationTokenSource();
            var run = folder.Rank(replica, communicator) with
            {
                StopRequested = () =>
                {
                    if (replica.Updates == updates - 1)
                    {
                        abort.Cancel();
                    }

                    return false;
                },
            };
            return Record.Exception(() => TrainingLoop.Run(run, abort.Token));
        });

    /// <summary>A stream that triggers the abort as soon as its last byte is read.</summary>
    private sealed class AbortingStream(byte[] bytes, CancellationTokenSource abort) : MemoryStream(bytes)
    {
        public override int Read(Span<byte> buffer)
        {
            var read = base.Read(buffer);
            if (Position == Length)
            {
                abort.Cancel();
            }

            return read;
        }
    }
}

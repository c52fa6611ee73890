using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;
using DivCo.Training.Tests.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Gan;

/// <summary>Tests of the inputs for devices other than CPUs, which are prepared before a step asks for them.</summary>
public sealed class InputFeedTests
{
    [Fact]
    public void A_step_doesn_t_wait_while_inputs_of_the_next_one_are_filled()
    {
        using var feed = new InputFeed(ComputeDeviceTests.LikeGpu);
        using var isSlow = new ManualResetEventSlim();
        using var mayGoOn = new ManualResetEventSlim();
        feed.Begin(0);
        Assert.Equal(0, Value("slow"));

        // Another thread is still drawing the next step's noise. This step asks for a different input and must not wait.
        isSlow.Wait(TestContext.Current.CancellationToken);
        Assert.Equal(0, Value("quick"));
        mayGoOn.Set();
        feed.Begin(1);
        Assert.Equal([1, 1], [Value("slow"), Value("quick")]);

        float Value(string name)
        {
            using var scope = NewDisposeScope();
            return ComputeDevice.Read<float>(feed.GetOrCreate(name, step =>
                {
                    if (name == "slow" && step == 1)
                    {
                        isSlow.Set();
                        mayGoOn.Wait(TestContext.Current.CancellationToken);
                    }

                    return [ComputeDevice.Cpu.From<float>([step], 1)];
                })[0])[0];
        }
    }

    [Fact]
    public void Inputs_of_another_step_are_filled_anew()
    {
        using var feed = new InputFeed(ComputeDeviceTests.LikeGpu);
        foreach (var step in (int[])[0, 1, 7, 3, 3])
        {
            using var scope = NewDisposeScope();
            feed.Begin(step);
            var filled = feed.GetOrCreate("step", taken => [ComputeDevice.Cpu.From<float>([taken], 1)]);
            Assert.Equal(step, ComputeDevice.Read<float>(filled[0])[0]);
        }
    }

    [Fact]
    public void An_input_is_uploaded_once_a_step_and_outlives_those_who_dispose_of_it()
    {
        using var feed = new InputFeed(ComputeDeviceTests.LikeGpu);
        foreach (var step in (int[])[4, 5])
        {
            feed.Begin(step);
            for (var i = 0; i < 3; i++)
            {
                var call = i; // a copy, because another thread may read it after i has changed
                using var images = feed.GetOrCreate("images", taken =>
                    [ComputeDevice.Cpu.From<float>([taken, call], 2)]
                )[0];
                Assert.Equal([step, 0], ComputeDevice.Read<float>(images));
            }
        }
    }

    /// <summary>If the number of workers changes, this worker no longer computes some of its shards. It must stop preparing their inputs.</summary>
    [Fact]
    public void Inputs_that_no_step_asks_for_are_no_longer_prepared()
    {
        using var feed = new InputFeed(ComputeDeviceTests.LikeGpu);
        var made = new System.Collections.Concurrent.ConcurrentQueue<int>();
        for (var step = 0; step < 5; step++)
        {
            feed.Begin(step);
            if (step == 0)
            {
                using var scope = NewDisposeScope();
                _ = feed.GetOrCreate("images", taken =>
                {
                    made.Enqueue(taken);
                    return [ComputeDevice.Cpu.From<float>([taken], 1)];
                });
            }
        }

        Assert.True(made.Max() <= 1, $"inputs were made until step {made.Max()}");
    }

    [Fact]
    public void An_input_may_have_another_size_in_each_step()
    {
        using var feed = new InputFeed(ComputeDeviceTests.LikeGpu);
        foreach (var step in (int[])[1, 2, 3, 4])
        {
            using var scope = NewDisposeScope();
            feed.Begin(step);
            var latents = feed.GetOrCreate("latents", taken =>
                [ComputeDevice.Cpu.From<float>(new float[taken % 3], taken % 3)]
            )[0];
            Assert.Equal([step % 3], latents.shape);
        }
    }

    [Fact]
    public void A_failure_to_fill_an_input_is_thrown_in_the_step_that_needs_it()
    {
        using var feed = new InputFeed(ComputeDeviceTests.LikeGpu);
        feed.Begin(0);
        Take();
        feed.Begin(1);
        Assert.Throws<InvalidDataException>(Take);

        void Take()
        {
            using var scope = NewDisposeScope();
            _ = feed.GetOrCreate("images", step =>
                step == 0 ? [ComputeDevice.Cpu.From<float>([0], 1)] : throw new InvalidDataException("torn")
            );
        }
    }
}

using DivCo.Api.V1;
using DivCo.Engine.Training;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Gan.Alternating;
using DivCo.Tasks.Torch;
using DivCo.TestNetworks;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Gan.OwnNetworks;

/// <summary>Tests the loss terms that users write themselves.</summary>
[Collection(nameof(OwnTrials))]
public sealed class OwnLossTests
{
    private const string Plain = """
        "model": {"losses": "Penalties"}, "arguments": {"is_random": false}, "diversity_loss": "none", "extra_code": false,
        "losses": {"d_penalty": {"weight": 10}, "d_slope": {"weight": 0.5, "every": 3}, "g_path_length": {"weight": 2, "every": 2}}
        """;

    [Fact]
    public void Both_updates_have_the_gradients_of_a_plain_loop()
    {
        using var scope = NewDisposeScope();
        using var task = CreateTask(Plain + """, "shards": {"data": 1} """);
        task.Begin(step: 0);
        var actual = task.Updates.Select(update => ExactGradient.OfShards(task, update)).ToList();

        var generator = new Painter(4, TestTrials.Modes.Conditions, 1);
        var critic = new Critic(TestTrials.Modes.Conditions, 1, 32);
        var terms = new Penalties(isRandom: false);
        var parameters = OwnTrials.TakeWeights(task, generator, critic);
        var inputs = OwnTrials.GetInputs(task);
        var (reals, y) = (inputs.Reals.clone().requires_grad_(), inputs.Conditions.argmax(1));
        var fakes = generator.call(inputs.Latents, y);
        var (real, features, classes) = critic.call(reals, y);
        var lossD =
            (critic.call(fakes.detach(), y).Item1 - real).mean()
            + nn.functional.cross_entropy(classes, y)
            + (10 * terms.DiscriminatorPenalty(critic, reals, fakes, y).mean())
            + (0.5 * 3 * Penalties.DiscriminatorSlope(reals, real).mean());
        var (fake, fakeFeatures, _) = critic.call(fakes, y);
        var lossG =
            -fake.mean()
            + Penalties.GeneratorMatching(features, fakeFeatures)
            + (2 * 2 * terms.GeneratorPathLength(generator, inputs.Latents.clone(), y).mean());

        foreach (var (update, loss, gradient) in task.Updates.Zip([lossD, lossG], actual))
        {
            Assert.InRange(
                ExactGradient.Distance(ExactGradient.OfWhole(loss, update.Trained, parameters), gradient),
                0,
                1e-5
            );
        }
    }

    [Fact]
    public void A_lazy_term_is_reported_and_moves_its_running_mean_only_in_its_steps()
    {
        using var scope = NewDisposeScope();
        using var state = new TrainingState(CreateTask(Plain));
        using var alone = SingleUpdates.JoinAlone();
        using var runner = new UpdateRunner(state.Task, alone, ActivationMemory.AllShards);
        var mean = ((AlternatingTask)state.Task).Networks.Losses!.Buffers!.Constants["losses.meanLength"];
        string[] always =
        [
            "loss_d",
            "loss_d_adversarial",
            "loss_d_class",
            "loss_d_penalty",
            "loss_g",
            "loss_adv",
            "loss_g_matching",
        ];
        string[][] lazy =
        [
            ["loss_d_slope", "loss_g_path_length"],
            [],
            ["loss_g_path_length"],
            ["loss_d_slope"],
        ];
        foreach (var (step, due) in lazy.Index())
        {
            var before = mean.item<float>();
            List<string> reported = [];
            state.Task.Begin(step);
            foreach (var update in state.Task.Updates)
            {
                var sum = runner.Run(update, state.Updates);
                reported.AddRange(sum.Losses.Read().Keys);
                state.Commit(sum);
            }

            Assert.Equivalent(always.Concat(due), reported, strict: true);
            Assert.Equal(due.Contains("loss_g_path_length"), mean.item<float>() > before);
        }
    }

    [Fact]
    public void A_buffer_that_only_a_term_changes_gets_the_whole_change()
    {
        using var scope = NewDisposeScope();
        var config = OwnTrials.Config(
            "ResNetGenerator",
            "ProjectionCritic",
            """ "model": {"losses": "ClassifierLosses"}, "arguments": {"width": 2} """
        );
        using var state = new TrainingState(TaskCatalog.Create(config, TestTrials.Modes, ComputeDevice.Cpu));
        using var alone = SingleUpdates.JoinAlone();
        using var runner = new UpdateRunner(state.Task, alone, ActivationMemory.AllShards);
        var tensors = state.Task.State.SelectMany(one => one.Constants).ToDictionary();
        var (weight, u) = (tensors["discriminator.classifier.weight"], tensors["discriminator.classifier.u"]);
        var expected = nn.functional.normalize(weight.mv(weight.t().mv(u)), dim: 0);
        Assert.False(expected.allclose(u, atol: 1e-3));

        state.Task.Begin(step: 0);
        runner.RunStep(state);
        Assert.True(expected.allclose(u, atol: 1e-5));
    }

    [Fact]
    public void A_term_that_overwrites_its_images_leaves_those_of_the_next_update_alone()
    {
        using var scope = NewDisposeScope();
        using var task = CreateTask(""" "model": {"losses": "Overwriting"}, "shards": {"data": 1} """);
        task.Begin(step: 0);
        var alone = ExactGradient.OfShards(task, task.Updates[1]);

        task.Begin(step: 0);
        task.Updates[0].Forward(shard: 0);
        Assert.Equal(alone, ExactGradient.OfShards(task, task.Updates[1]));
    }

    [Fact]
    public void A_term_may_begin_after_the_last_step_of_a_short_trial()
    {
        var config = OwnTrials.Config("Painter", "Critic", """ "model": {"losses": "Late"} """);
        Assert.Null(Record.Exception(() => FirstSteps.Try(config, condition: [10])));
    }

    [Theory]
    [InlineData("Penalties", "")]
    [InlineData("Late", """, "adversarial": "lsgan" """)]
    public void The_winner_of_a_search_trains_on_with_its_adversarial_loss(string losses, string fields)
    {
        var given = OwnTrials.Spec("Painter", "Critic", $$""" "model": {"losses": "{{losses}}"} {{fields}}""");
        var search = Resolve(given, source: null);
        var winner = new SourceSettings(new() { Spec = search }, new());
        var final = Resolve(FinalSweep.Create(winner, "search/0"), winner);
        Assert.Equal(search.Trial.Adversarial, final.Trial.Adversarial);

        static SweepSpec Resolve(SweepSpec given, SourceSettings? source) =>
            NetworkCheck.Resolve(ResolvedSpec.Of(OpenFields.FillNew(given, source))).Complete;
    }

    [Theory]
    [InlineData("Misnamed", "", "GradientPenalty", "make it private")]
    [InlineData("UnknownInput", "", "pictures in GeneratorSize", "reals, fakes")]
    [InlineData("WrongType", "", "discriminator in GeneratorSize", "Judge", "Critic")]
    [InlineData("HalfReplaced", "", "write both")]
    [InlineData("Penalties", """, "losses": {"penalty": {"weight": 1}} """, "trial.losses.penalty.weight", "d_penalty")]
    [InlineData("Penalties", """, "losses": {"d_adversarial": {"every": 2}} """, "trial.losses.d_adversarial.every")]
    [InlineData("Penalties", """, "adversarial": "hinge" """, "trial.adversarial", "remove it")]
    public void A_class_or_a_setting_that_does_not_fit_is_refused_before_any_code_runs(
        string losses,
        string fields,
        params string[] parts
    )
    {
        var error = Assert.Throws<TrainingConfigException>(() =>
            OwnTrials.Config("Painter", "Critic", $$""" "model": {"losses": "{{losses}}"} {{fields}}""")
        );
        Assert.Mentions(error.Message, parts);
    }

    [Theory]
    [InlineData("detached", "GeneratorSize", "trains nothing")]
    [InlineData("backward", "backward() in GeneratorSize")]
    [InlineData("null", "a null or disposed tensor in GeneratorSize")]
    [InlineData("throws", "trial.model.losses: FaultyLosses threw", "Losses.cs:line")]
    [InlineData("system_random", "FaultyLosses", "other results", "System.Random")]
    [InlineData("counts_calls", "FaultyLosses", "other results", "buffers")]
    [InlineData("trainable", "losses.head.bias", "move it into a network")]
    [InlineData("constant_input", "in GeneratorSize", "does not require grad", "Losses.cs:line")]
    [InlineData("unused_input", "in GeneratorSize", "allow_unused", "Losses.cs:line")]
    [InlineData("several_outputs", "in GeneratorSize", "scalar outputs", "Losses.cs:line")]
    [InlineData("freed_graph", "backward pass of GeneratorSize", "retain_graph")]
    [InlineData("no_second_derivative", "backward pass of GeneratorSize", "_cdist_backward")]
    [InlineData("keeps_result", "in GeneratorSize", "divco disposes", "copy_")]
    [InlineData("freezes", "requires_grad, in GeneratorSize")]
    [InlineData("evaluates", "another mode", "in GeneratorSize")]
    public void A_term_that_would_train_wrongly_is_refused(string mistake, params string[] parts)
    {
        var config = OwnTrials.Config(
            "Ancestor",
            "Critic",
            $$""" "model": {"losses": "FaultyLosses"}, "arguments": {"mistake": "{{mistake}}"} """
        );
        var error = Assert.Throws<TrainingConfigException>(() => FirstSteps.Try(config, condition: [10]));
        Assert.Mentions(error.Message, parts);
        Assert.DoesNotContain("System.Reflection", error.Message);
    }

    private static GanTask CreateTask(string fields) =>
        TaskCatalog.Create(OwnTrials.Config("Painter", "Critic", fields), TestTrials.Modes, ComputeDevice.Cpu);
}

using DivCo.Engine.RandomNumbers;
using DivCo.Losses;
using TorchSharp;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Gan;

public sealed class ContrastiveTests
{
    private const int Features = 8;

    // Expected values, computed in PyTorch 1.13 (float64) with the loss function that DivCo's authors released.
    public static TheoryData<int, int, double, bool, double, double, double, double, double> Golden =>
        new()
        {
            { 1, 10, 1, false, 1.529638904713, 2.176100716246, -0.372716022173, -0.155634797914, 0.002918987020 },
            { 1, 10, 1, true, 1.879969707817, 0.262485136768, -0.079368416024, 0.083929794743, -0.005728839809 },
            { 1, 10, 0.1, true, 1.876467344198, 2.696116767465, -0.993690424206, 0.838767690301, -0.000692673414 },
            { 2, 10, 1, false, 3.624588189818, 3.399622877614, -0.372716022173, -0.155634797914, 0.002918987020 },
            { 3, 4, 0.07, true, 0.000950851858, 0.007556655496, 0.001345037146, 0.001271196447, -0.000787302825 },
        };

    [Theory]
    [MemberData(nameof(Golden))]
    public void Has_the_published_value_and_gradient(
        int batch,
        int negatives,
        double tau,
        bool normalised,
        double loss,
        double norm,
        double query,
        double positive,
        double negative
    )
    {
        using var scope = NewDisposeScope();
        var (value, gradient) = Evaluate(Rows(batch, negatives, float64), negatives, tau, normalised);
        Assert.Equal(loss, value, 1e-9);
        Assert.Equal(norm, gradient.norm().item<double>(), 1e-9);
        Assert.Equal(query, gradient[0, 0].item<double>(), 1e-9);
        Assert.Equal(positive, gradient[batch, 0].item<double>(), 1e-9);
        Assert.Equal(negative, gradient[2 * batch, 0].item<double>(), 1e-9);
    }

    [Theory]
    [MemberData(nameof(Golden))]
    public void Float32_agrees_with_float64(
        int batch,
        int negatives,
        double tau,
        bool normalised,
        double loss,
        double norm,
        double query,
        double positive,
        double negative
    )
    {
        using var scope = NewDisposeScope();
        var (value, gradient) = Evaluate(Rows(batch, negatives, float32), negatives, tau, normalised);
        Close(loss, value);
        Close(norm, gradient.norm().item<float>());
        Close(query, gradient[0, 0].item<float>());
        Close(positive, gradient[batch, 0].item<float>());
        Close(negative, gradient[2 * batch, 0].item<float>());

        static void Close(double expected, double actual) =>
            Assert.Equal(expected, actual, Math.Max(1e-6, 1e-5 * Math.Abs(expected)));
    }

    [Theory]
    [InlineData(2, 3, 0.5, true)]
    [InlineData(2, 3, 0.5, false)]
    public void Gradient_agrees_with_finite_differences(int batch, int negatives, double tau, bool normalised)
    {
        const double Step = 1e-5;
        using var scope = NewDisposeScope();
        var rows = Rows(batch, negatives, float64);
        var gradient = Evaluate(rows, negatives, tau, normalised).Gradient.data<double>().ToArray();
        var values = rows.data<double>().ToArray();
        for (var i = 0; i < values.Length; i++)
        {
            Assert.Equal((At(i, Step) - At(i, -Step)) / (2 * Step), gradient[i], 1e-8);
        }

        double At(int i, double change)
        {
            var moved = values.ToArray();
            moved[i] += change;
            return Evaluate(tensor(moved, rows.shape).clone(), negatives, tau, normalised).Value;
        }
    }

    [Fact]
    public void Equal_logits_cost_the_logarithm_of_their_number()
    {
        using var scope = NewDisposeScope();
        Assert.Equal(3 * Math.Log(11), Evaluate(zeros(36, Features, float64), 10, 1, normalised: true).Value, 1e-12);
    }

    [Fact]
    public void Large_logits_stay_finite()
    {
        using var scope = NewDisposeScope();
        using var large = 1e6.ToScalar();
        var (value, gradient) = Evaluate(Rows(2, 4, float32).mul(large), 4, 0.01, normalised: false);
        Assert.True(double.IsFinite(value));
        Assert.True(gradient.isfinite().all().item<bool>());
    }

    [Fact]
    [Trait("speed", "long")]
    public void Forced_garbage_collections_change_no_published_value()
    {
        using var queries = zeros(1, 2);
        using var features = Rows(batch: 1, negatives: 10, float64);
        using var collections = new ForcedCollections(generation: 0);
        while (collections.Count < 5000)
        {
            foreach (var row in Golden)
            {
                var (batch, negatives, tau, normalised, loss, norm, query, positive, negative) = row.Data;
                Has_the_published_value_and_gradient(
                    batch,
                    negatives,
                    tau,
                    normalised,
                    loss,
                    norm,
                    query,
                    positive,
                    negative
                );
            }

            new ModeSeekingTests().The_loss_and_its_gradient_have_the_values_of_the_released_code();

            // Without a dispose scope, only the loss keeps its arguments alive.
            using var unscoped = new Contrastive().Compute(
                (_, _) => features.clone(),
                queries.clone(),
                queries.clone()
            );
            Assert.Equal(1.879969707817, unscoped.item<double>(), 1e-9);
        }
    }

    [Theory]
    [InlineData(0.001)]
    [InlineData(3)]
    public void Equal_uniform_numbers_give_the_latents_of_the_built_in_tasks(double radius)
    {
        const int Negatives = 50;
        using var scope = NewDisposeScope();
        using var random = new Generator(seed: 7);
        using var same = new Generator(seed: 7);
        double[] queries = [-4, -0.5, 0, 2];
        var contrastive = new Contrastive(radius: radius, negatives: Negatives);
        var found = contrastive.Augment(tensor(queries).clone(), random).data<double>().ToArray();

        double[] expected =
        [
            .. queries,
            .. DrawUniform(1).Select((u, i) => queries[i] + (((2 * u) - 1) * radius)),
            .. DrawUniform(Negatives).Select((u, i) => new TruncatedNormal((float)queries[i % 4], radius).Quantile(u)),
        ];
        Assert.Equal(expected, found, (one, other) => Math.Abs(one - other) < 1e-6);

        double[] DrawUniform(int blocks) => [.. rand([blocks * 4], float64, generator: same).data<double>()];
    }

    [Fact]
    public void Each_latent_gets_the_condition_of_its_query_and_the_caller_keeps_its_tensors()
    {
        using var scope = NewDisposeScope();
        Tensor? kept = null;
        var contrastive = new Contrastive(negatives: 1, every: 2);
        var losses = contrastive.Compute(FeaturesOf, zeros(3, 4), tensor((long[])[5, 6, 7]).clone());
        Assert.Equal([5, 7, 5, 7, 5, 7], kept!.data<long>().ToArray());
        Assert.Equal([2], losses.shape);
        Assert.Equal(float32, losses.dtype);

        Tensor FeaturesOf(Tensor latents, Tensor labels)
        {
            kept = labels.clone();
            return latents.view(-1, 2, 2).to(bfloat16);
        }
    }

    [Fact]
    public void Wrong_arguments_are_refused_with_their_values()
    {
        using var scope = NewDisposeScope();
        var contrastive = new Contrastive();
        Assert.Mentions(Refuse(() => new Contrastive(tau: double.NaN)), "NaN", "tau");
        Assert.Mentions(Refuse(() => new Contrastive(negatives: -1)), "-1", "negatives");
        Assert.Mentions(Refuse(() => contrastive.Compare(zeros(13, 12))), "[13, 12]", "features");
        Assert.Mentions(Refuse(() => contrastive.Augment(zeros(2, 4, float16))), "Float16");
        Assert.Mentions(Refuse(() => contrastive.Compute((z, _) => z, zeros(2, 4), zeros(3))), "[3]", "conditions");

        // A function that ignores its arguments, and uses the original batch.
        var batch = zeros(12, 4);
        Assert.Mentions(Refuse(() => contrastive.Compute((_, _) => batch, batch, batch)), "144", "[12, 4]");

        static string Refuse(Func<object> call) => Assert.ThrowsAny<ArgumentException>(call).Message;
    }

    /// <summary>A tensor without a reference may be finalized while libtorch reads it, even if it's only asked for its shape.</summary>
    [Fact]
    public void The_package_calls_tensors_only_inside_a_scope_that_keeps_them_alive()
    {
        using var module = Mono.Cecil.ModuleDefinition.ReadModule(typeof(Contrastive).Assembly.Location);
        Assert.Empty(
            from method in module.Types.Where(type => type.IsPublic).SelectMany(type => type.Methods)
            let calls = method.Body.Instructions.Select(one => one.Operand).OfType<Mono.Cecil.MethodReference>()
            let unscoped = calls.TakeWhile(call => call.DeclaringType.Name != "FormulaScope")
            where unscoped.Any(call => call.DeclaringType.Name is nameof(Tensor) or nameof(torch))
            select method.FullName
        );
    }

    private static (double Value, Tensor Gradient) Evaluate(Tensor rows, int negatives, double tau, bool normalised)
    {
        var loss = new Contrastive(tau, negatives: negatives, normalize: normalised);
        var latents = zeros(rows.shape[0] / (negatives + 2), 2);
        var leaf = rows.detach().requires_grad_();
        var value = loss.Compute((_, _) => leaf, latents, conditions: latents).sum();
        return (value.to(float64).item<double>(), autograd.grad([value], [leaf])[0]);
    }

    private static Tensor Rows(int batch, int negatives, ScalarType type)
    {
        var values = new double[(negatives + 2) * batch * Features];
        for (var i = 0; i < values.Length; i++)
        {
            var row = i / Features;
            var j = i % Features;
            values[i] = Math.Sin(0.2 + (0.7 * (row / batch)) + (0.3 * j) + (0.5 * (row % batch)));
        }

        return tensor(values, [values.Length / Features, Features]).to(type).clone();
    }
}

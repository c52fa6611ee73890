using DivCo.Sweeps.Settings;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>The checks that a user's generator can use its latents, and that the user's program will draw the same images as divco.</summary>
internal sealed class GeneratorChecks(ProbedModule module, RandomWeights weights)
{
    /// <summary>Relative to the largest value of an image, rounding errors stay below this.</summary>
    private const double Rounding = 1e-4;

    private TrainingConfig Config => module.Recipe.Config;

    /// <summary>Refuses a generator whose diversity loss could never have an effect. Call it in training mode.</summary>
    public void RequireLatentsMatter()
    {
        if (Config.Terms.Any(term => term.Weight > 0) && !weights.AreSaturated && !weights.Usable.Any(DependsOnLatents))
        {
            throw module.Class.Refuse(
                "draws the same images for any latent, so no diversity loss can have an effect; use the latent, "
                    + "but not as constant planes in front of an instance norm, which subtracts them; or set diversity_loss: none"
            );
        }
    }

    /// <summary>
    /// Does what the user's program does with an export: it creates an object without divco's seed, and loads the <c>state_dict()</c>. Call it in the
    /// mode of the drawing.
    /// </summary>
    public void RequireSameAfterLoading()
    {
        using var twin = new ModuleInstance(module.Recipe, seed: 1, ProbedModule.Cpu);
        twin.PrepareDrawing();
        foreach (var set in RandomWeights.All)
        {
            using var scope = NewDisposeScope();
            weights.Apply(set);
            module.Instance.ReplaceBuffers(module.Start);
            twin.Load(module.Instance);
            var (latents, conditions) = module.CreateInputs(rows: 1);
            var images = module.Call(latents, conditions);
            var loaded = SeededNoise.Run(seed: 0, ProbedModule.Cpu, () => twin.Call(latents, conditions));
            if (!ProbedModule.AreSame(images, loaded))
            {
                throw module.Class.Refuse(
                    "draws other images than a new object that has loaded its state_dict(), so its export would be wrong; "
                        + "keep each tensor in a persistent buffer, not in a list, and change it in place, as with copy_"
                );
            }

            if (weights.AreTelling(images))
            {
                RequireSeparateRows();
                return;
            }
        }
    }

    private void RequireSeparateRows()
    {
        if (Config.Model.DrawMode == DrawMode.Eval && module.MixesRows(rows: 2))
        {
            throw module.Class.Refuse(
                "mixes the rows of a call even after eval(), so an image would depend on those that are drawn with it; "
                    + "let its batch norm keep running statistics, or set model.draw_mode: train, which draws each image alone"
            );
        }
    }

    private bool DependsOnLatents(int set)
    {
        using var scope = NewDisposeScope();
        weights.Apply(set);
        var (latents, conditions) = module.CreateInputs(module.Rows);
        var images = module.Call(latents, conditions)[0];
        var others = module.Call(ProbedModule.Draw(seed: uint.MaxValue, latents.shape), conditions)[0];
        var difference = ProbedModule.ReadNumber((images - others).abs().max());
        return difference > Rounding * ProbedModule.ReadNumber(images.abs().max());
    }
}
